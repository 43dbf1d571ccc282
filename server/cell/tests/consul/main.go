// Everything that the official client of Consul does with sessions, keys and locks, asked of a cell.
//
//	consul ADDRESS ADDRESS ADDRESS
//
// Each step prints a line. Before the last one it says "stop the leader" and waits for a line on its standard input.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/hashicorp/consul/api"
)

// timeout is how long anything may take that should happen soon.
const timeout = 20 * time.Second

var steps = []struct {
	name string
	run  func([]*api.Client) error
}{
	{"sessions", sessions},
	{"keys", keys},
	{"keys with odd names and values", oddKeys},
	{"compare and set", compareAndSet},
	{"a lock waits for the one before", lock},
	{"a lock is tried once", tryLock},
	{"a lock is lost with its session", lostLock},
	{"a semaphore lets two in", semaphore},
	{"a blocking query sees a change", blockingQuery},
	{"a watch sees all changes", watchKeys},
	{"transactions", transactions},
	{"servers and members", servers},
	{"the leader is stopped", stoppedLeader},
}

func main() {
	addrs := os.Args[1:]
	var clients []*api.Client
	for _, addr := range addrs {
		config := api.DefaultConfig()
		config.Address = addr
		clients = append(clients, must(api.NewClient(config)))
	}
	// One that finds a server by itself: only its dialler is told that there are several.
	config := api.DefaultConfig()
	config.Address = addrs[0]
	config.Transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		var all error
		for i := range addrs {
			conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, network, addrs[len(addrs)-1-i])
			if err == nil {
				return conn, nil
			}
			all = errors.Join(all, err)
		}
		return nil, all
	}
	clients = append(clients, must(api.NewClient(config)))

	failed := 0
	for _, step := range steps {
		began := time.Now()
		if err := step.run(clients); err != nil {
			failed++
			fmt.Printf("FAILED: %s: %v\n", step.name, err)
			continue
		}
		fmt.Printf("ok: %s (%v)\n", step.name, time.Since(began).Round(time.Millisecond))
	}
	if failed > 0 {
		os.Exit(1)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	return value
}

// stopLeader has whoever started this program stop the server that leads.
func stopLeader() error {
	fmt.Println("stop the leader")
	_, err := bufio.NewReader(os.Stdin).ReadString('\n')
	return err
}

// within waits for a channel to say something or to be closed.
func within[T any](what string, channel <-chan T) (value T, err error) {
	select {
	case value = <-channel:
		return value, nil
	case <-time.After(timeout):
		return value, fmt.Errorf("%s: not within %v", what, timeout)
	}
}

// isClosed tells whether a lock was lost.
func isClosed(lost <-chan struct{}) bool {
	select {
	case <-lost:
		return true
	default:
		return false
	}
}
