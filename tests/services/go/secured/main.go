// The official client of Consul uses keys, a lock and a service below the prefix "go", and is refused elsewhere.
// The address, the authority and the token come from Consul's usual variables.
package main

import (
	"log"
	"strings"

	"github.com/hashicorp/consul/api"
)

func main() {
	client, err := api.NewClient(api.DefaultConfig())
	check(err)
	useKeys(client.KV())
	useLock(client)
	useService(client)
}

func useKeys(kv *api.KV) {
	_, err := kv.Put(&api.KVPair{Key: "go/color", Value: []byte("green")}, nil)
	check(err)
	isDone, _, _, err := kv.Txn(api.KVTxnOps{{Verb: api.KVSet, Key: "go/size", Value: []byte("9")}}, nil)
	check(err)
	keys, _, err := kv.Keys("", "", nil)
	check(err)
	if !isDone || strings.Join(keys, " ") != "go/color go/size" {
		log.Fatalf("the transaction returned %v, and the keys are %v", isDone, keys)
	}
	_, err = kv.Put(&api.KVPair{Key: "other/color"}, nil)
	checkRefusal(err)
}

func useLock(client *api.Client) {
	lock, err := client.LockKey("go/lock")
	check(err)
	_, err = lock.Lock(nil)
	check(err)
	check(lock.Unlock())
	check(lock.Destroy())
}

func useService(client *api.Client) {
	agent := client.Agent()
	ttl := &api.AgentServiceCheck{TTL: "10m"}
	check(agent.ServiceRegister(&api.AgentServiceRegistration{Name: "go-web", Port: 8080, Check: ttl}))
	check(agent.UpdateTTL("service:go-web", "well", api.HealthPassing))
	checkRefusal(agent.ServiceRegister(&api.AgentServiceRegistration{Name: "other-web"}))
	for options := new(api.QueryOptions); ; {
		found, meta, err := client.Health().Service("go-web", "", true, options)
		check(err)
		if len(found) == 1 {
			return
		}
		options.WaitIndex = meta.LastIndex
	}
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func checkRefusal(err error) {
	if err == nil || !strings.Contains(err.Error(), "403 (Permission denied") {
		log.Panicf("expected a refusal, but got %v", err)
	}
}
