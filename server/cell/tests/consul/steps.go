package main

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"reflect"
	"time"

	"github.com/hashicorp/consul/api"
)

func sessions(clients []*api.Client) error {
	one, other := clients[0].Session(), clients[1].Session()
	entry := &api.SessionEntry{Name: "mine", TTL: "10s", LockDelay: 2 * time.Second, Behavior: "delete"}
	id, _, err := one.Create(entry, nil)
	if err != nil {
		return err
	}
	info, meta, err := other.Info(id, nil)
	if err != nil || info == nil {
		return fmt.Errorf("info: %v, %v", info, err)
	}
	if info.Name != "mine" || info.TTL != "10s" || info.LockDelay != 2*time.Second || info.Behavior != "delete" {
		return fmt.Errorf("it is another session: %+v", info)
	}
	if meta.LastIndex == 0 || !meta.KnownLeader {
		return fmt.Errorf("headers: %+v", meta)
	}
	renewed, _, err := other.Renew(id, nil)
	if err != nil || renewed == nil || renewed.TTL != "10s" {
		return fmt.Errorf("renew: %+v, %v", renewed, err)
	}
	for name, list := range map[string]func() ([]*api.SessionEntry, *api.QueryMeta, error){
		"list": func() ([]*api.SessionEntry, *api.QueryMeta, error) { return other.List(nil) },
		"node": func() ([]*api.SessionEntry, *api.QueryMeta, error) { return other.Node(info.Node, nil) },
	} {
		if all, _, err := list(); err != nil || len(all) != 1 || all[0].ID != id {
			return fmt.Errorf("%s: %+v, %v", name, all, err)
		}
	}
	if _, err := one.Destroy(id, nil); err != nil {
		return err
	}
	if gone, _, err := other.Renew(id, nil); gone != nil || err != nil {
		return fmt.Errorf("a session that was destroyed is renewed: %+v, %v", gone, err)
	}
	if gone, _, err := other.Info(id, nil); gone != nil || err != nil {
		return fmt.Errorf("a session that was destroyed is there: %+v, %v", gone, err)
	}
	free, _, err := one.CreateNoChecks(&api.SessionEntry{}, nil)
	if err != nil {
		return err
	}
	_, err = one.Destroy(free, nil)
	return err
}

func keys(clients []*api.Client) error {
	one, other := clients[0].KV(), clients[1].KV()
	for _, key := range []string{"keys/a", "keys/b/1", "keys/b/2"} {
		if _, err := one.Put(&api.KVPair{Key: key, Value: []byte(key), Flags: 42}, nil); err != nil {
			return err
		}
	}
	pair, _, err := other.Get("keys/a", nil)
	if err != nil || pair == nil || string(pair.Value) != "keys/a" || pair.Flags != 42 {
		return fmt.Errorf("get: %+v, %v", pair, err)
	}
	if pairs, _, err := other.List("keys/", nil); err != nil || len(pairs) != 3 {
		return fmt.Errorf("list: %+v, %v", pairs, err)
	}
	names, _, err := other.Keys("keys/", "/", nil)
	if err != nil || !reflect.DeepEqual(names, []string{"keys/a", "keys/b/"}) {
		return fmt.Errorf("keys: %v, %v", names, err)
	}
	if _, err := other.Delete("keys/a", nil); err != nil {
		return err
	}
	if pair, _, err := one.Get("keys/a", nil); pair != nil || err != nil {
		return fmt.Errorf("it was deleted: %+v, %v", pair, err)
	}
	if _, err := other.DeleteTree("keys/", nil); err != nil {
		return err
	}
	if pairs, _, err := one.List("keys/", nil); len(pairs) != 0 || err != nil {
		return fmt.Errorf("all were deleted: %+v, %v", pairs, err)
	}
	stale, _, err := one.Get("keys/a", &api.QueryOptions{AllowStale: true})
	if stale != nil || err != nil {
		return fmt.Errorf("stale: %+v, %v", stale, err)
	}
	return nil
}

func oddKeys(clients []*api.Client) error {
	kv := clients[0].KV()
	long := bytes.Repeat([]byte{0xff, 0}, 256<<10)
	for key, value := range map[string][]byte{
		"odd/with space+plus%25&?#": []byte("\x00\xff"),
		"odd/größe//x/":             nil,
		"odd/long":                  long,
	} {
		if _, err := kv.Put(&api.KVPair{Key: key, Value: value, Flags: math.MaxUint64}, nil); err != nil {
			return fmt.Errorf("%q: %w", key, err)
		}
		pair, _, err := kv.Get(key, nil)
		if err != nil || pair == nil || pair.Key != key || !bytes.Equal(pair.Value, value) || pair.Flags != math.MaxUint64 {
			return fmt.Errorf("%q: %v", key, err)
		}
	}
	var status api.StatusError
	_, err := kv.Put(&api.KVPair{Key: "odd/too long", Value: append(long, 0)}, nil)
	if !errors.As(err, &status) || status.Code != 413 {
		return fmt.Errorf("a value that is too long: %v", err)
	}
	_, err = kv.DeleteTree("odd/", nil)
	return err
}

func compareAndSet(clients []*api.Client) error {
	one, other := clients[0].KV(), clients[2].KV()
	first := &api.KVPair{Key: "cas", Value: []byte("1")}
	if done, _, err := one.CAS(first, nil); err != nil || !done {
		return fmt.Errorf("create: %v, %v", done, err)
	}
	if done, _, err := other.CAS(first, nil); err != nil || done {
		return fmt.Errorf("create again: %v, %v", done, err)
	}
	pair, _, err := other.Get("cas", nil)
	if err != nil || pair == nil {
		return fmt.Errorf("get: %v, %v", pair, err)
	}
	old := *pair
	pair.Value = []byte("2")
	if done, _, err := other.CAS(pair, nil); err != nil || !done {
		return fmt.Errorf("change: %v, %v", done, err)
	}
	if done, _, err := one.DeleteCAS(&old, nil); err != nil || done {
		return fmt.Errorf("delete what has changed: %v, %v", done, err)
	}
	if pair, _, err = one.Get("cas", nil); err != nil || string(pair.Value) != "2" {
		return fmt.Errorf("get: %v, %v", pair, err)
	}
	if done, _, err := one.DeleteCAS(pair, nil); err != nil || !done {
		return fmt.Errorf("delete: %v, %v", done, err)
	}
	return nil
}

func blockingQuery(clients []*api.Client) error {
	one, other := clients[0].KV(), clients[1].KV()
	_, meta, err := one.Get("watched", nil)
	if err != nil {
		return err
	}
	began := time.Now()
	wait := api.QueryOptions{WaitIndex: meta.LastIndex, WaitTime: 300 * time.Millisecond}
	_, idle, err := one.Get("watched", &wait)
	if waited := time.Since(began); err != nil || waited < wait.WaitTime || idle.LastIndex != meta.LastIndex {
		return fmt.Errorf("nothing has changed, but after %v: %+v, %v", waited, idle, err)
	}
	seen := make(chan *api.KVPair, 1)
	go func() {
		wait.WaitTime = timeout
		pair, _, _ := one.Get("watched", &wait)
		seen <- pair
	}()
	time.Sleep(100 * time.Millisecond)
	if _, err := other.Put(&api.KVPair{Key: "watched", Value: []byte("new")}, nil); err != nil {
		return err
	}
	pair, err := within("the change", seen)
	if err != nil || pair == nil || string(pair.Value) != "new" {
		return fmt.Errorf("%+v, %v", pair, err)
	}
	_, err = other.Delete("watched", nil)
	return err
}

func transactions(clients []*api.Client) error {
	one, other := clients[0], clients[1]
	id, _, err := one.Session().Create(&api.SessionEntry{TTL: "10s"}, nil)
	if err != nil {
		return err
	}
	done, response, _, err := one.KV().Txn(api.KVTxnOps{
		{Verb: api.KVCheckNotExists, Key: "txn/a"},
		{Verb: api.KVSet, Key: "txn/a", Value: []byte("1")},
		{Verb: api.KVLock, Key: "txn/lock", Session: id},
		{Verb: api.KVGet, Key: "txn/a"},
		{Verb: api.KVGetTree, Key: "txn/"},
	}, nil)
	if err != nil || !done || len(response.Results) != 5 || string(response.Results[2].Value) != "1" {
		return fmt.Errorf("%v, %+v, %v", done, response, err)
	}
	done, response, _, err = other.KV().Txn(api.KVTxnOps{
		{Verb: api.KVSet, Key: "txn/a", Value: []byte("2")},
		{Verb: api.KVCAS, Key: "txn/a", Value: []byte("3"), Index: 1},
	}, nil)
	if err != nil || done || len(response.Errors) != 1 || response.Errors[0].OpIndex != 1 {
		return fmt.Errorf("one step fails: %v, %+v, %v", done, response, err)
	}
	ops := api.TxnOps{{KV: &api.KVTxnOp{Verb: api.KVGet, Key: "txn/a"}}}
	done, all, _, err := other.Txn().Txn(ops, nil)
	if err != nil || !done || string(all.Results[0].KV.Value) != "1" {
		return fmt.Errorf("nothing was changed: %v, %+v, %v", done, all, err)
	}
	if _, err := one.Session().Destroy(id, nil); err != nil {
		return err
	}
	_, err = one.KV().DeleteTree("txn/", nil)
	return err
}

func servers(clients []*api.Client) error {
	leader, err := clients[0].Status().Leader()
	if err != nil || leader == "" {
		return fmt.Errorf("leader: %q, %v", leader, err)
	}
	peers, err := clients[1].Status().Peers()
	if err != nil || len(peers) != 3 {
		return fmt.Errorf("peers: %v, %v", peers, err)
	}
	members, err := clients[0].Agent().Members(false)
	if err != nil || len(members) != 3 || members[0].Status != 1 {
		return fmt.Errorf("members: %+v, %v", members, err)
	}
	name, err := clients[0].Agent().NodeName()
	if err != nil || name == "" {
		return fmt.Errorf("self: %q, %v", name, err)
	}
	_, err = clients[0].Catalog().Datacenters()
	return err
}
