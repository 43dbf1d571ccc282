// A member of GossipSub with its default parameters, over TCP, Noise and yamux. ../../README.md specifies the commands.
//
// Each member dials four others, and so has up to eight peers. Messages are not signed, because the other libraries do
// not sign theirs either. The member uses no discovery, relay or NAT service.
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/security/noise"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	"github.com/multiformats/go-multiaddr"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// key derives a member's key from its index, so that the members know each other without discovery.
func key(i int) crypto.PrivKey {
	private, _, _ := crypto.GenerateEd25519Key(bytes.NewReader(bytes.Repeat([]byte{byte(i + 1)}, 32)))
	return private
}

func addr(i int) multiaddr.Multiaddr {
	return multiaddr.StringCast(fmt.Sprintf("/ip4/10.77.0.%d/tcp/7946", i+1))
}

type member struct {
	host  host.Host
	topic *pubsub.Topic
	sent  atomic.Int64
	// lock guards arrivals, which holds the id and the arrival time of each message since the last dump.
	lock     sync.Mutex
	arrivals []int64
}

func startMember(ctx context.Context, index int) *member {
	node := must(libp2p.New(
		libp2p.Identity(key(index)),
		libp2p.ListenAddrs(addr(index)),
		libp2p.Transport(tcp.NewTCPTransport),
		libp2p.Security(noise.ID, noise.New),
		libp2p.DisableRelay(),
		libp2p.DisableMetrics(),
		libp2p.ResourceManager(&network.NullResourceManager{}),
	))
	router := must(pubsub.NewGossipSub(ctx, node,
		pubsub.WithMaxMessageSize(2<<20),
		pubsub.WithMessageSignaturePolicy(pubsub.StrictNoSign),
		pubsub.WithNoAuthor(),
		pubsub.WithMessageIdFn(func(message *pb.Message) string { return string(message.Data[:8]) }),
	))
	m := &member{host: node, topic: must(router.Join("t"))}
	go m.recordArrivals(ctx, must(m.topic.Subscribe(pubsub.WithBufferSize(4096))))
	return m
}

func (m *member) recordArrivals(ctx context.Context, subscription *pubsub.Subscription) {
	for {
		if message := must(subscription.Next(ctx)); message.ReceivedFrom != m.host.ID() {
			m.lock.Lock()
			m.arrivals = append(m.arrivals, int64(binary.LittleEndian.Uint64(message.Data)), time.Now().UnixNano())
			m.lock.Unlock()
		}
	}
}

func (m *member) join(ctx context.Context, index, members int) {
	for _, step := range []int{1, 2, 5, 7} {
		if other := (index + step) % members; other != index {
			id, addrs := must(peer.IDFromPrivateKey(key(other))), []multiaddr.Multiaddr{addr(other)}
			if err := m.host.Connect(ctx, peer.AddrInfo{ID: id, Addrs: addrs}); err != nil {
				fmt.Fprintln(os.Stderr, err)
			}
		}
	}
}

func (m *member) send(ctx context.Context, first, count, size, start, interval, until int64) {
	random := make([]byte, size)
	rand.Read(random)
	for number := range count {
		time.Sleep(time.Until(time.Unix(0, start+number*interval)))
		if time.Now().UnixNano() > until {
			return
		}
		payload := bytes.Clone(random)
		binary.LittleEndian.PutUint64(payload, uint64(first+number))
		if m.topic.Publish(ctx, payload) == nil {
			m.sent.Add(1)
		}
	}
}

// dumpArrivals streams its line, because holding the line would add to the measured memory.
func (m *member) dumpArrivals() {
	m.lock.Lock()
	defer m.lock.Unlock()
	output := bufio.NewWriter(os.Stdout)
	defer output.Flush()
	for _, number := range m.arrivals {
		fmt.Fprint(output, number, " ")
	}
	fmt.Fprintln(output)
	m.arrivals = nil
	m.sent.Store(0)
}

func main() {
	ctx := context.Background()
	index, members := must(strconv.Atoi(os.Args[1])), must(strconv.Atoi(os.Args[2]))
	m := startMember(ctx, index)
	fmt.Println("ready")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		switch words := strings.Fields(input.Text()); words[0] {
		case "join":
			m.join(ctx, index, members)
			fmt.Println("joined")
		case "send":
			arg := func(i int) int64 { return must(strconv.ParseInt(words[i], 10, 64)) }
			go m.send(ctx, arg(1), arg(2), arg(3), arg(4), arg(5), arg(6))
		case "count":
			m.lock.Lock()
			fmt.Println(m.sent.Load(), len(m.arrivals)/2)
			m.lock.Unlock()
		case "dump":
			m.dumpArrivals()
		case "stats":
			fmt.Println("peers", len(m.topic.ListPeers()))
		default:
			panic("the command " + words[0] + " is unknown")
		}
	}
}
