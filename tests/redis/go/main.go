// go-redis on a node. usage: walk PORT PASSWORD
package main

import (
	"context"
	"log"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	log.SetFlags(log.Lshortfile)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	addr := "127.0.0.1:" + os.Args[1]
	store := redis.NewClient(&redis.Options{Addr: addr, Password: os.Args[2]})

	check(store.Set(ctx, "go", "value", 100*time.Second).Err())
	expect(store.Get(ctx, "go").Val() == "value", "get")
	left := store.TTL(ctx, "go").Val()
	expect(left > 0 && left <= 100*time.Second, "ttl")
	expect(store.Get(ctx, "go-nothing").Err() == redis.Nil, "nothing")

	for _, pipeline := range []redis.Pipeliner{store.Pipeline(), store.TxPipeline()} {
		pipeline.Del(ctx, "go-count")
		pipeline.Incr(ctx, "go-count")
		sum := pipeline.IncrBy(ctx, "go-count", 41)
		_, err := pipeline.Exec(ctx)
		check(err)
		expect(sum.Val() == 42, "counter")
	}

	var names []string
	for number := range 100 {
		names = append(names, "go-scan-"+strings.Repeat("x", number))
		check(store.Set(ctx, names[number], "x", 0).Err())
	}
	found := map[string]bool{}
	keys := store.Scan(ctx, 0, "go-scan-*", 7).Iterator()
	for keys.Next(ctx) {
		found[keys.Val()] = true
	}
	check(keys.Err())
	expect(len(found) == 100, "scan")
	expect(store.Del(ctx, names...).Val() == 100, "delete")

	listener := store.Subscribe(ctx, "go-news")
	_, err := listener.Receive(ctx)
	check(err)
	expect(store.Publish(ctx, "go-news", "hello").Val() == 1, "publish")
	message, err := listener.ReceiveMessage(ctx)
	check(err)
	expect(message.Payload == "hello", "subscribe")

	stranger := redis.NewClient(&redis.Options{Addr: addr, Password: "wrong"})
	err = stranger.Ping(ctx).Err()
	expect(err != nil && strings.Contains(err.Error(), "WRONGPASS"), "a wrong password was taken")
}

func check(err error) {
	if err != nil {
		log.Output(2, err.Error())
		os.Exit(1)
	}
}

func expect(isTrue bool, what string) {
	if !isTrue {
		log.Output(2, "not as expected: "+what)
		os.Exit(1)
	}
}
