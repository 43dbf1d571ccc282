package main

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/api/watch"
)

func lock(clients []*api.Client) error {
	first, err := clients[0].LockKey("lock")
	if err != nil {
		return err
	}
	second, err := clients[1].LockKey("lock")
	if err != nil {
		return err
	}
	lost, err := first.Lock(nil)
	if err != nil || lost == nil {
		return fmt.Errorf("first: %v", err)
	}
	held := make(chan error, 1)
	var isHeld atomic.Bool
	go func() {
		_, err := second.Lock(nil)
		isHeld.Store(true)
		held <- err
	}()
	time.Sleep(300 * time.Millisecond)
	if isHeld.Load() || isClosed(lost) {
		return fmt.Errorf("two hold one lock")
	}
	if err := first.Unlock(); err != nil {
		return err
	}
	if err, late := within("second", held); err != nil || late != nil {
		return fmt.Errorf("second: %v, %v", err, late)
	}
	if err := first.Destroy(); err != api.ErrLockInUse {
		return fmt.Errorf("it is in use, but: %v", err)
	}
	if err := second.Unlock(); err != nil {
		return err
	}
	if err := second.Destroy(); err != nil {
		return fmt.Errorf("destroy: %w", err)
	}
	return nil
}

func tryLock(clients []*api.Client) error {
	first, err := clients[0].LockKey("try")
	if err != nil {
		return err
	}
	if _, err := first.Lock(nil); err != nil {
		return err
	}
	once := &api.LockOptions{Key: "try", LockTryOnce: true, LockWaitTime: 200 * time.Millisecond}
	second, err := clients[2].LockOpts(once)
	if err != nil {
		return err
	}
	began := time.Now()
	if held, err := second.Lock(nil); held != nil || err != nil || time.Since(began) > timeout {
		return fmt.Errorf("it was not free, but: %v, %v", held, err)
	}
	if err := first.Unlock(); err != nil {
		return err
	}
	if held, err := second.Lock(nil); held == nil || err != nil {
		return fmt.Errorf("it is free, but: %v, %v", held, err)
	}
	if err := second.Unlock(); err != nil {
		return err
	}
	return second.Destroy()
}

func lostLock(clients []*api.Client) error {
	id, _, err := clients[0].Session().Create(&api.SessionEntry{TTL: "10s"}, nil)
	if err != nil {
		return err
	}
	held, err := clients[0].LockOpts(&api.LockOptions{Key: "lost", Session: id})
	if err != nil {
		return err
	}
	lost, err := held.Lock(nil)
	if err != nil {
		return err
	}
	if _, err := clients[1].Session().Destroy(id, nil); err != nil {
		return err
	}
	if _, err := within("the loss", lost); err != nil {
		return err
	}
	_, err = clients[1].KV().Delete("lost", nil)
	return err
}

func semaphore(clients []*api.Client) error {
	var all []*api.Semaphore
	for _, client := range clients[:3] {
		one, err := client.SemaphorePrefix("semaphore", 2)
		if err != nil {
			return err
		}
		all = append(all, one)
	}
	for _, one := range all[:2] {
		if lost, err := one.Acquire(nil); err != nil || lost == nil {
			return fmt.Errorf("acquire: %v", err)
		}
	}
	third := make(chan error, 1)
	go func() {
		_, err := all[2].Acquire(nil)
		third <- err
	}()
	select {
	case err := <-third:
		return fmt.Errorf("three are in: %v", err)
	case <-time.After(300 * time.Millisecond):
	}
	if err := all[0].Release(); err != nil {
		return err
	}
	if err, late := within("third", third); err != nil || late != nil {
		return fmt.Errorf("third: %v, %v", err, late)
	}
	for _, one := range all[1:] {
		if err := one.Release(); err != nil {
			return err
		}
	}
	return all[0].Destroy()
}

func watchKeys(clients []*api.Client) error {
	plan, err := watch.Parse(map[string]any{"type": "keyprefix", "prefix": "news/"})
	if err != nil {
		return err
	}
	counts := make(chan int, 16)
	plan.Handler = func(_ uint64, found any) {
		pairs, _ := found.(api.KVPairs)
		counts <- len(pairs)
	}
	ended := make(chan error, 1)
	go func() { ended <- plan.RunWithClientAndHclog(clients[0], nil) }()
	kv := clients[1].KV()
	for want := 0; want <= 3; want++ {
		if want > 0 {
			if _, err := kv.Put(&api.KVPair{Key: fmt.Sprint("news/", want)}, nil); err != nil {
				return err
			}
		}
		if count, err := within("news", counts); err != nil || count != want {
			return fmt.Errorf("%d keys, not %d: %v", count, want, err)
		}
	}
	plan.Stop()
	if err, late := within("the end", ended); err != nil || late != nil {
		return fmt.Errorf("%v, %v", err, late)
	}
	_, err = kv.DeleteTree("news/", nil)
	return err
}

// stoppedLeader holds locks by a client of a server that stays, which is the first, and by one that finds another
// server by itself, but is connected to the leader, which is the last. Both keep what they hold.
func stoppedLeader(clients []*api.Client) error {
	stays, moves := clients[0], clients[3]
	options := &api.LockOptions{Key: "stop/stays"}
	first, err := stays.LockOpts(options)
	if err != nil {
		return err
	}
	second, err := moves.LockOpts(&api.LockOptions{Key: "stop/moves", MonitorRetries: 10, MonitorRetryTime: time.Second})
	if err != nil {
		return err
	}
	third, err := moves.SemaphoreOpts(
		&api.SemaphoreOptions{Prefix: "stop/semaphore", Limit: 1, MonitorRetries: 10, MonitorRetryTime: time.Second})
	if err != nil {
		return err
	}
	var all []<-chan struct{}
	for _, take := range []func(<-chan struct{}) (<-chan struct{}, error){first.Lock, second.Lock, third.Acquire} {
		lost, err := take(nil)
		if err != nil || lost == nil {
			return fmt.Errorf("not held: %v", err)
		}
		all = append(all, lost)
	}
	if err := stopLeader(); err != nil {
		return err
	}
	began := time.Now()
	for number := range 20 {
		pair := &api.KVPair{Key: "stop/count", Value: []byte(fmt.Sprint(number))}
		if _, err := clients[number%2].KV().Put(pair, nil); err != nil {
			return fmt.Errorf("write %d: %w", number, err)
		}
		if number == 0 {
			fmt.Printf("the first write after the leader's end took %v\n", time.Since(began).Round(time.Millisecond))
		}
	}
	// Longer than the sessions live without renewal.
	time.Sleep(20 * time.Second)
	for i, lost := range all {
		if isClosed(lost) {
			pair, _, err := stays.KV().Get([]string{"stop/stays", "stop/moves", "stop/semaphore/.lock"}[i], nil)
			return fmt.Errorf("lock %d was lost: %+v, %v", i, pair, err)
		}
	}
	rival, err := clients[1].LockOpts(
		&api.LockOptions{Key: "stop/moves", LockTryOnce: true, LockWaitTime: 200 * time.Millisecond})
	if err != nil {
		return err
	}
	if held, err := rival.Lock(nil); held != nil || err != nil {
		return fmt.Errorf("a rival has the lock, too: %v, %v", held, err)
	}
	for _, give := range []func() error{first.Unlock, second.Unlock, third.Release} {
		if err := give(); err != nil {
			return fmt.Errorf("give back: %w", err)
		}
	}
	held, err := rival.Lock(nil)
	if err != nil || held == nil {
		return fmt.Errorf("the rival does not get it: %v", err)
	}
	return rival.Unlock()
}
