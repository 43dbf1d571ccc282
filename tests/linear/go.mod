module rumormill.example/linear

go 1.27

require (
	github.com/anishathalye/porcupine v1.3.1
	github.com/hanwen/go-fuse/v2 v2.12.1
)

require golang.org/x/sys v0.28.0 // indirect
