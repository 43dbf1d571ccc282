package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	servers = 3
	token   = "s3cret"
	// It moves the clocks of a program; Debian's package is called faketime.
	clocks = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1"
)

// hosts gives each server a network of its own, beside that of the clients.
const hosts = `
mount -t tmpfs none /run
ip link set lo up
ip link add cell type bridge
ip addr add 192.0.2.254/24 dev cell
ip link set cell up
for n in 1 2 3; do
    ip netns add "$n"
    ip link add "to$n" type veth peer name net netns "$n"
    ip link set "to$n" master cell up
    ip -n "$n" addr add "192.0.2.$n/24" dev net
    ip -n "$n" link set lo up
    ip -n "$n" link set net up
done
`

func address(server int) string { return fmt.Sprintf("192.0.2.%d", server) }

// server is one of the cell, with all that can befall it.
type server struct {
	number  int
	program string
	flags   []string
	folder  string
	disk    *disk
	running *exec.Cmd
	// Whoever harms it holds this until it is well again.
	mutex sync.Mutex
}

func newServer(program string, flags []string, folder string, number int) (*server, error) {
	s := &server{number: number, program: program, flags: flags, folder: filepath.Join(folder, fmt.Sprint(number))}
	data := filepath.Join(s.folder, "data")
	if err := os.MkdirAll(data, 0o755); err != nil {
		return nil, err
	}
	disk, err := mount(data)
	s.disk = disk
	return s, err
}

func (s *server) start() {
	others := []string{}
	for other := range servers {
		if other+1 != s.number {
			others = append(others, address(other+1))
		}
	}
	command := append([]string{"netns", "exec", fmt.Sprint(s.number), s.program, "cell", "--insecure", "gossip", "--name", fmt.Sprintf("s%d", s.number),
		"--expect", fmt.Sprint(servers), "--join", strings.Join(others, ","), "--bind", address(s.number),
		"--http", address(s.number) + ":8500", "--resp", address(s.number) + ":6379", "--data-dir", filepath.Join(s.folder, "data")}, s.flags...)
	log, err := os.OpenFile(filepath.Join(s.folder, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		panic(err)
	}
	defer log.Close()
	s.running = exec.Command("ip", command...)
	s.running.Stdout, s.running.Stderr = log, log
	s.running.Env = append(os.Environ(), "KV_DEMO_HTTP_TOKEN="+token, "KV_DEMO_RESP_PASSWORD="+token, "LD_PRELOAD="+clocks, "FAKETIME_DONT_FAKE_MONOTONIC=1",
		"DONT_FAKE_MONOTONIC=1", "FAKETIME_CACHE_DURATION=1", "FAKETIME_TIMESTAMP_FILE="+s.clock())
	if err := s.running.Start(); err != nil {
		panic(err)
	}
}

func (s *server) clock() string { return filepath.Join(s.folder, "clock") }

func (s *server) moveClock() {
	offset := fmt.Sprintf("%+d\n", rand.IntN(7200)-3600)
	if err := os.WriteFile(s.clock(), []byte(offset), 0o644); err != nil {
		panic(err)
	}
}

func (s *server) kill() {
	_ = s.running.Process.Kill()
	_ = s.running.Wait()
}

// filter has the server's host lose packets from some of the others, or to them; no rules end that.
func (s *server) filter(rules string) {
	command := exec.Command("ip", "netns", "exec", fmt.Sprint(s.number), "nft", "-f", "-")
	command.Stdin = strings.NewReader("table inet cut\ndelete table inet cut\n" + rules)
	if said, err := command.CombinedOutput(); err != nil {
		panic(string(said))
	}
}

func (s *server) cut() {
	others := address(rand.IntN(servers) + 1)
	if rand.IntN(2) == 0 {
		others = "192.0.2.1-192.0.2.3"
	}
	in := fmt.Sprintf("chain in { type filter hook input priority 0; ip saddr %s drop; }\n", others)
	out := fmt.Sprintf("chain out { type filter hook output priority 0; ip daddr %s drop; }\n", others)
	s.filter("table inet cut {\n" + []string{in, out, in + out}[rand.IntN(3)] + "}\n")
}

// pause is often short and sometimes long, and over when the faults are to end.
func pause(longest time.Duration, until time.Time) {
	drawn := time.Duration(rand.Float64() * rand.Float64() * float64(longest))
	time.Sleep(min(drawn, time.Until(until)))
}

// faults are what befalls one server.
var faults = []struct {
	name   string
	happen func(s *server, until time.Time)
}{
	{"kill -9", func(s *server, until time.Time) {
		s.kill()
		pause(4*time.Second, until)
		s.start()
	}},
	{"power cut", func(s *server, until time.Time) {
		s.kill()
		s.disk.failPower()
		pause(4*time.Second, until)
		s.start()
	}},
	{"SIGSTOP", func(s *server, until time.Time) {
		_ = s.running.Process.Signal(syscall.SIGSTOP)
		pause(8*time.Second, until)
		_ = s.running.Process.Signal(syscall.SIGCONT)
	}},
	{"cut", func(s *server, until time.Time) {
		s.cut()
		pause(8*time.Second, until)
		s.filter("")
	}},
	{"moved clock", func(s *server, _ time.Time) { s.moveClock() }},
}

// everywhere is a fault of all at once.
const everywhere = "power cut everywhere"

// harm lets faults happen until the time is over, and tells how many of each there were.
func harm(cell []*server, until time.Time) map[string]int {
	var mutex sync.Mutex
	count := map[string]int{}
	var done sync.WaitGroup
	// Two at a time: then there may be no majority.
	for range 2 {
		done.Go(func() {
			for time.Now().Before(until) {
				pause(4*time.Second, until)
				fault, s := faults[rand.IntN(len(faults))], cell[rand.IntN(len(cell))]
				s.mutex.Lock()
				fault.happen(s, until)
				s.mutex.Unlock()
				mutex.Lock()
				count[fault.name]++
				mutex.Unlock()
			}
		})
	}
	done.Go(func() {
		for {
			pause(60*time.Second, until)
			if time.Now().After(until) {
				return
			}
			for _, s := range cell {
				s.mutex.Lock()
			}
			for _, s := range cell {
				s.kill()
			}
			for _, s := range cell {
				s.disk.failPower()
				s.start()
				s.mutex.Unlock()
			}
			mutex.Lock()
			count[everywhere]++
			mutex.Unlock()
		}
	})
	done.Wait()
	return count
}
