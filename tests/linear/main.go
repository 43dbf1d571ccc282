// Real servers of a cell under all kinds of faults, and porcupine, which looks at whether what five clients saw can have
// happened in one order, and the same of three clients of Redis, which lock, count, queue and run scripts.
//
// Each server has a network and a disk of its own. The disk loses what was not synced when its power fails.
//
// Needs root, iproute2, nftables, /dev/fuse and Debian's faketime. Without them it says so and exits with 77, unless
// RUMORMILL_REQUIRE_HOSTS=1 makes that a failure.
//
// usage: go run -C tests/linear . [--runs N] [--seconds N] [--keep FOLDER] KV-DEMO [FLAGS OF ITS SERVERS]
package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	clients = 5
	// How many clients of Redis there are beside them.
	redisClients = 3
	// How long the cell may take to begin, and to come back after the last fault.
	timeout = 60 * time.Second
	// How long the checker may think.
	thinkWithin = 2 * time.Minute
	// Says that this process has namespaces of its own.
	inside = "LINEAR_INSIDE"
)

func main() {
	runs := flag.Int("runs", 1, "how many cells")
	seconds := flag.Int("seconds", 120, "how long there are faults in each")
	keep := flag.String("keep", "", "where to leave the logs and a picture of a history that is not linearizable")
	flag.Parse()
	if flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "name the program: go run . [--runs N] [--seconds N] KV-DEMO")
		os.Exit(2)
	}
	if os.Getenv(inside) == "" {
		os.Exit(enter())
	}
	if said, err := exec.Command("sh", "-ec", hosts).CombinedOutput(); err != nil {
		fail("no networks: %s", said)
	}
	for run := range *runs {
		folder := filepath.Join(os.TempDir(), fmt.Sprintf("linear-%d", time.Now().UnixNano()))
		if *keep != "" {
			folder = filepath.Join(*keep, fmt.Sprint(run+1))
		}
		try(flag.Args(), folder, time.Duration(*seconds)*time.Second)
		if *keep == "" {
			_ = os.RemoveAll(folder)
		}
	}
}

func fail(format string, words ...any) {
	fmt.Printf(format+"\n", words...)
	os.Exit(1)
}

// enter becomes this program where networks, disks and processes vanish with it; if it cannot, it says how to end.
func enter() int {
	for _, needed := range []string{"/dev/fuse", clocks, "/usr/sbin/nft"} {
		if _, err := os.Stat(needed); err != nil || os.Getuid() != 0 {
			fmt.Printf("skipped: this needs root, iproute2, nftables, /dev/fuse and faketime (%s)\n", needed)
			if os.Getenv("RUMORMILL_REQUIRE_HOSTS") == "1" {
				return 1
			}
			return 77
		}
	}
	self, err := os.Executable()
	if err != nil {
		panic(err)
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		panic(err)
	}
	words := []string{unshare, "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", self}
	panic(syscall.Exec(unshare, append(words, os.Args[1:]...), append(os.Environ(), inside+"=1")))
}

// try runs one cell, and ends the program if it does wrong.
func try(program []string, folder string, lasting time.Duration) {
	cell := []*server{}
	for number := range servers {
		s, err := newServer(program[0], program[1:], folder, number+1)
		if err != nil {
			fail("no disk: %v", err)
		}
		s.moveClock()
		s.start()
		cell = append(cell, s)
	}
	history, redisHistory := &history{began: time.Now()}, &history{}
	asking := []*client{}
	for number := range clients {
		client := newClient(number, history)
		insist("the cell does not begin", folder, client.open)
		asking = append(asking, client)
	}
	history.began = time.Now()
	redisHistory.began = history.began
	until := history.began.Add(lasting)
	var done sync.WaitGroup
	for number := range redisClients {
		client := &redisClient{number: number, history: redisHistory}
		done.Go(func() { client.work(until) })
	}
	for _, client := range asking {
		done.Go(func() { client.work(until) })
	}
	count := harm(cell, until)
	done.Wait()
	healed := time.Now()
	insist("the cell does not come back", folder, func() bool { return asking[0].read(key(0, 0)) })
	back := time.Since(healed)
	// What was acknowledged is there at the end, too.
	last := &redisClient{history: redisHistory}
	for period := range int(lasting/keyPeriod) + 1 {
		for kind := range redisCommands {
			insist("Redis does not come back", folder, func() bool { return last.look(kind, period) })
		}
		for number := range keysAtOnce {
			insist("the cell does not come back", folder, func() bool { return asking[0].read(key(period, number)) })
		}
	}
	for _, s := range cell {
		s.kill()
	}
	// Each server's host saw all disks.
	for _, s := range cell {
		_ = s.disk.mounted.Unmount()
	}
	fmt.Printf("%v: %v; serves %.1f s after the last fault\n", lasting, count, back.Seconds())
	history.check("HTTP", model, folder)
	redisHistory.check("Redis", redisModel, folder)
}

// check ends the program unless all can have happened in one order.
func (h *history) check(name string, model porcupine.Model, folder string) {
	result, picture := porcupine.CheckOperationsVerbose(model, h.operations, thinkWithin)
	fmt.Printf("  %s: %v, %d answers, %d changes whose answer was lost\n", name, result, len(h.operations)-h.lost, h.lost)
	if result != porcupine.Ok {
		path := filepath.Join(folder, name+".html")
		_ = porcupine.VisualizePath(model, picture, path)
		fail("not linearizable: see %s", path)
	}
}

// insist asks until it is so.
func insist(otherwise, folder string, isSo func() bool) {
	for began := time.Now(); !isSo(); time.Sleep(50 * time.Millisecond) {
		if time.Since(began) > timeout {
			fail("%s: see the logs in %s", otherwise, folder)
		}
	}
}
