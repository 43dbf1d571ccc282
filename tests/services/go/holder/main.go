// The official client of Consul holds two locks, and exits with an error as soon as it believes one of them lost.
//
// The lock "leased" has the client's defaults: a session with a TTL, and a watch that gives up at its first error. The
// lock "bound" has a session without a TTL. The address comes from Consul's usual variables.
package main

import (
	"log"

	"github.com/hashicorp/consul/api"
)

func main() {
	client := must(api.NewClient(api.DefaultConfig()))
	session, _, err := client.Session().Create(&api.SessionEntry{}, nil)
	if err != nil {
		log.Fatal(err)
	}
	leased := must(must(client.LockKey("leased")).Lock(nil))
	bound := must(must(client.LockOpts(&api.LockOptions{Key: "bound", Session: session})).Lock(nil))
	log.Print("holding both locks")
	select {
	case <-leased:
		log.Fatal("lost the lock with a TTL")
	case <-bound:
		log.Fatal("lost the lock without a TTL")
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
