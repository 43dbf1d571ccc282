package main

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// A disk writes pages one by one, in any order.
const page = 4096

// disk is a folder whose power can fail: what was not synced is then lost, in part or as a whole. Names stay.
type disk struct {
	fs.Inode
	mounted *fuse.Server
}

// file is one of its files.
type file struct {
	fs.Inode
	mutex sync.Mutex
	// What programs see, and what is certainly on the disk.
	seen, kept []byte
	unsynced   []change
}

// change is a page that was written, or another length of the file if there are no data.
type change struct {
	data []byte
	at   int
}

func (c change) apply(to []byte) []byte {
	length := c.at
	if c.data != nil {
		length = max(len(to), c.at+len(c.data))
	}
	if length > len(to) {
		to = append(to, make([]byte, length-len(to))...)
	}
	copy(to[min(c.at, length):], c.data)
	return to[:length]
}

// mount makes a disk appear there.
func mount(path string) (*disk, error) {
	root := &disk{}
	mounted, err := fs.Mount(path, root, &fs.Options{MountOptions: fuse.MountOptions{DirectMountStrict: true}})
	root.mounted = mounted
	// A server that inherited the way to a disk would wait for it for ever when this program is killed.
	ways, _ := filepath.Glob("/proc/self/fd/*")
	for _, way := range ways {
		if to, _ := os.Readlink(way); to == "/dev/fuse" {
			number, _ := strconv.Atoi(filepath.Base(way))
			syscall.CloseOnExec(number)
		}
	}
	return root, err
}

// failPower loses what was not synced. No program may have a file open.
func (d *disk) failPower() {
	// The disk may just have begun to write, or be nearly done.
	written := rand.Float64()
	for _, child := range d.Children() {
		f := child.Operations().(*file)
		f.mutex.Lock()
		for _, change := range f.unsynced {
			if rand.Float64() < written {
				f.kept = change.apply(f.kept)
			}
		}
		f.seen, f.unsynced = append([]byte{}, f.kept...), nil
		f.mutex.Unlock()
	}
}

func (d *disk) Create(ctx context.Context, _ string, _, _ uint32, _ *fuse.EntryOut) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	node := d.NewPersistentInode(ctx, &file{}, fs.StableAttr{Mode: syscall.S_IFREG})
	return node, nil, fuse.FOPEN_DIRECT_IO, fs.OK
}

// Rename only has to agree, because the library then moves the file to its new name.
func (d *disk) Rename(context.Context, string, fs.InodeEmbedder, string, uint32) syscall.Errno {
	return fs.OK
}

func (f *file) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	// Otherwise the system would remember what the disk has lost.
	return nil, fuse.FOPEN_DIRECT_IO, fs.OK
}

func (f *file) Read(_ context.Context, _ fs.FileHandle, into []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	read := copy(into, f.seen[min(int(at), len(f.seen)):])
	return fuse.ReadResultData(into[:read]), fs.OK
}

func (f *file) change(c change) {
	f.seen = c.apply(f.seen)
	f.unsynced = append(f.unsynced, c)
}

func (f *file) Write(_ context.Context, _ fs.FileHandle, data []byte, at int64) (uint32, syscall.Errno) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	for done := 0; done < len(data); {
		place := int(at) + done
		end := min(done+page-place%page, len(data))
		f.change(change{append([]byte{}, data[done:end]...), place})
		done = end
	}
	return uint32(len(data)), fs.OK
}

func (f *file) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	for _, change := range f.unsynced {
		f.kept = change.apply(f.kept)
	}
	f.unsynced = nil
	return fs.OK
}

func (f *file) Setattr(ctx context.Context, handle fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	if length, ok := in.GetSize(); ok {
		f.mutex.Lock()
		f.change(change{nil, int(length)})
		f.mutex.Unlock()
	}
	return f.Getattr(ctx, handle, out)
}

func (f *file) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	out.Mode, out.Size = 0o600, uint64(len(f.seen))
	return fs.OK
}
