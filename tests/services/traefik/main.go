// Traefik's provider for Consul's catalog, without the rest of Traefik: it writes the servers of a service into a file
// whenever the provider has another configuration.
//
//	walk FILE
package main

import (
	"context"
	"log"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/traefik/traefik/v3/pkg/config/dynamic"
	"github.com/traefik/traefik/v3/pkg/provider/consulcatalog"
	"github.com/traefik/traefik/v3/pkg/safe"
)

func main() {
	file := os.Args[1]
	builder := &consulcatalog.ProviderBuilder{}
	builder.SetDefaults()
	builder.Watch = true
	provider := builder.BuildProviders()[0]
	if err := provider.Init(); err != nil {
		log.Fatal(err)
	}
	configurations := make(chan dynamic.Message)
	if err := provider.Provide(configurations, safe.NewPool(context.Background())); err != nil {
		log.Fatal(err)
	}
	for message := range configurations {
		var hosts []string
		if web := message.Configuration.HTTP.Services["web"]; web != nil {
			for _, server := range web.LoadBalancer.Servers {
				address, err := url.Parse(server.URL)
				if err != nil {
					log.Fatal(err)
				}
				hosts = append(hosts, address.Hostname())
			}
		}
		slices.Sort(hosts)
		if err := os.WriteFile(file+".new", []byte(strings.Join(hosts, "\n")+"\n"), 0o600); err != nil {
			log.Fatal(err)
		}
		if err := os.Rename(file+".new", file); err != nil {
			log.Fatal(err)
		}
	}
}
