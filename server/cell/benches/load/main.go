// A load generator for cells, nodes and etcd. Each client puts or gets one value after the other. The program prints the
// rate of the requests and their latencies.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"sort"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// store is a client of one of the measured systems.
type store interface {
	put(ctx context.Context, key, value string) error
	get(ctx context.Context, key string) error
}

type etcd struct{ client *clientv3.Client }

func (e etcd) put(ctx context.Context, key, value string) error {
	_, err := e.client.Put(ctx, key, value)
	return err
}

func (e etcd) get(ctx context.Context, key string) error {
	_, err := e.client.Get(ctx, key)
	return err
}

// httpStore is a client of a cell or of a node. A key's URL is the prefix followed by the key.
type httpStore struct {
	client *http.Client
	prefix string
}

func (c httpStore) ask(ctx context.Context, method, key, value string) error {
	request, err := http.NewRequestWithContext(ctx, method, c.prefix+key, strings.NewReader(value))
	if err != nil {
		return err
	}
	answer, err := c.client.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if _, err := io.Copy(io.Discard, answer.Body); err != nil {
		return err
	}
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s", answer.Status)
	}
	return nil
}

func (c httpStore) put(ctx context.Context, key, value string) error {
	return c.ask(ctx, "PUT", key, value)
}
func (c httpStore) get(ctx context.Context, key string) error { return c.ask(ctx, "GET", key, "") }

func main() {
	kind := flag.String("kind", "cell", "cell, node or etcd")
	servers := flag.String("servers", "", "HOST:PORT,...")
	clients := flag.Int("clients", 64, "that ask one thing after the other")
	seconds := flag.Float64("seconds", 5, "of each kind of request")
	size := flag.Int("size", 128, "bytes of a value")
	keys := flag.Int("keys", 10_000, "that there are")
	onlyPuts := flag.Bool("only-puts", false, "measure no gets, and so store no keys in advance")
	warmUp := flag.Float64("warm-up", 1, "seconds of puts that do not count")
	raw := flag.Bool("raw", false, "also measure gets of the bare value, at a cell")
	flag.Parse()
	addrs := strings.Split(*servers, ",")
	stores := make([]store, *clients)
	transport := &http.Transport{MaxIdleConnsPerHost: *clients}
	for i := range stores {
		addr := addrs[i%len(addrs)]
		if *kind == "etcd" {
			client, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, DialTimeout: 5 * time.Second})
			if err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
			defer client.Close()
			stores[i] = etcd{client}
		} else if *kind == "node" {
			stores[i] = httpStore{&http.Client{Transport: transport}, "http://" + addr + "/kv/"}
		} else {
			stores[i] = httpStore{&http.Client{Transport: transport}, "http://" + addr + "/v1/kv/"}
		}
	}
	value := strings.Repeat("v", *size)
	run := func(name string, seconds float64, ask func(s store, key string) error) {
		var all []time.Duration
		var mutex sync.Mutex
		var group sync.WaitGroup
		failed := 0
		began := time.Now()
		for _, s := range stores {
			group.Add(1)
			go func() {
				defer group.Done()
				var took []time.Duration
				failures := 0
				for time.Since(began).Seconds() < seconds {
					start := time.Now()
					if err := ask(s, fmt.Sprintf("key-%06d", rand.IntN(*keys))); err != nil {
						failures++
					}
					took = append(took, time.Since(start))
				}
				mutex.Lock()
				defer mutex.Unlock()
				all = append(all, took...)
				failed += failures
			}()
		}
		group.Wait()
		rate := float64(len(all)) / time.Since(began).Seconds()
		sort.Slice(all, func(i, j int) bool { return all[i] < all[j] })
		at := func(part float64) float64 {
			return float64(all[int(part*float64(len(all)-1))].Microseconds()) / 1000
		}
		if name != "" {
			fmt.Printf("%s %s %.0f %.2f %.2f %d\n", *kind, name, rate, at(0.5), at(0.99), failed)
		}
	}
	ctx := context.Background()
	put := func(s store, key string) error { return s.put(ctx, key, value) }
	// Keys that are missing would be cheap to get.
	for i := 0; i < *keys && !*onlyPuts; i += *clients {
		var group sync.WaitGroup
		for j, s := range stores {
			group.Add(1)
			go func() {
				defer group.Done()
				if err := put(s, fmt.Sprintf("key-%06d", i+j)); err != nil {
					fmt.Fprintln(os.Stderr, err)
				}
			}()
		}
		group.Wait()
	}
	run("", *warmUp, put)
	run("put", *seconds, put)
	if !*onlyPuts {
		run("get", *seconds, func(s store, key string) error { return s.get(ctx, key) })
	}
	if *raw {
		run("get?raw", *seconds, func(s store, key string) error { return s.get(ctx, key+"?raw") })
	}
}
