// The official client of Consul follows a service, in each way that it has.
//
//	walk register ADDRESS   registers one more at the agent there
//	walk follow FOLDER      writes where the service runs into a file for each way, whenever that changes
package main

import (
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/api/watch"
)

const service = "web"

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: walk register ADDRESS | walk follow FOLDER")
	}
	if os.Args[1] == "register" {
		register(os.Args[2])
		return
	}
	folder := os.Args[2]
	client := must(api.NewClient(api.DefaultConfig()))
	go follow(folder, "health", func(options *api.QueryOptions) ([]string, *api.QueryMeta, error) {
		found, meta, err := client.Health().Service(service, "", true, options)
		return hosts(found), meta, err
	})
	go follow(folder, "catalog", func(options *api.QueryOptions) ([]string, *api.QueryMeta, error) {
		found, meta, err := client.Catalog().Service(service, "", options)
		var addresses []string
		for _, each := range found {
			addresses = append(addresses, each.Address)
		}
		return addresses, meta, err
	})
	plan := must(watch.Parse(map[string]any{"type": "service", "service": service, "passingonly": true}))
	plan.Handler = func(_ uint64, found any) {
		write(folder, "watch", hosts(found.([]*api.ServiceEntry)))
	}
	log.Fatal(plan.Run(api.DefaultConfig().Address))
}

// register adds a service whose health the agent asks for, and looks whether the agent has it.
func register(address string) {
	config := api.DefaultConfig()
	config.Address = address + ":8500"
	agent := must(api.NewClient(config)).Agent()
	check := &api.AgentServiceCheck{HTTP: "http://" + address + ":8080/", Interval: "500ms", Timeout: "1s"}
	registration := &api.AgentServiceRegistration{Name: service, Port: 8080, Tags: []string{"v2"}, Check: check}
	if err := agent.ServiceRegister(registration); err != nil {
		log.Fatal(err)
	}
	if found := must(agent.Services())[service]; found == nil || found.Port != 8080 {
		log.Fatalf("the agent has %v", found)
	}
}

// follow asks again and again, and waits for news each time.
func follow(folder, name string, ask func(*api.QueryOptions) ([]string, *api.QueryMeta, error)) {
	options := &api.QueryOptions{}
	for {
		found, meta, err := ask(options)
		if err != nil {
			log.Fatal(name, ": ", err)
		}
		options.WaitIndex = meta.LastIndex
		write(folder, name, found)
	}
}

func hosts(found []*api.ServiceEntry) []string {
	var addresses []string
	for _, each := range found {
		addresses = append(addresses, each.Node.Address)
	}
	return addresses
}

func write(folder, name string, addresses []string) {
	slices.Sort(addresses)
	text := strings.Join(addresses, "\n") + "\n"
	file := filepath.Join(folder, name)
	if err := os.WriteFile(file+".new", []byte(text), 0o600); err != nil {
		log.Fatal(err)
	}
	if err := os.Rename(file+".new", file); err != nil {
		log.Fatal(err)
	}
	fmt.Println(name, addresses)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
