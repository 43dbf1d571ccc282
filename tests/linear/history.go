package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	// Each key is written for so long, so that the checker has many short histories; it is read until the end.
	keyPeriod = 5 * time.Second
	// How many are written at a time.
	keysAtOnce = 3
	// An answer that takes longer counts as lost.
	answerWithin = 3 * time.Second
)

// question is what a client wants of a key. All values are different.
type question struct {
	what, key, value string
	// For "swap": the value that has to be there.
	before string
	// For "lock" and "unlock".
	session string
}

// answer is what it was told. Lost: it may have happened, now or later.
type answer struct {
	isLost, isDone bool
	content
}

// content is a key: its value, and the session that holds its lock.
type content struct{ value, holder string }

// model is what a cell does with one key at a time.
var model = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		return byKey(history, func(input any) string { return input.(question).key })
	},
	Init: func() any { return content{} },
	Step: func(state, input, output any) (bool, any) {
		now, question, answer := state.(content), input.(question), output.(answer)
		if question.what == "get" {
			return answer.content == now, now
		}
		isDone, next := true, content{question.value, now.holder}
		switch question.what {
		case "swap":
			isDone = now.value == question.before
		case "lock":
			isDone, next.holder = now.holder == "" || now.holder == question.session, question.session
		case "unlock":
			isDone, next.holder = now.holder == question.session, ""
		}
		if !isDone {
			next = now
		}
		return answer.isLost || answer.isDone == isDone, next
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v: %+v", input, output) },
}

// byKey makes a history of each key.
func byKey(history []porcupine.Operation, key func(any) string) [][]porcupine.Operation {
	keys := map[string][]porcupine.Operation{}
	for _, operation := range history {
		keys[key(operation.Input)] = append(keys[key(operation.Input)], operation)
	}
	parts := [][]porcupine.Operation{}
	for _, part := range keys {
		parts = append(parts, part)
	}
	return parts
}

// history is what all clients have seen.
type history struct {
	mutex      sync.Mutex
	began      time.Time
	operations []porcupine.Operation
	lost       int
}

func (h *history) add(client int, question any, asked time.Duration, answer any, isLost, isRead bool) {
	answered := int64(time.Since(h.began))
	if isLost {
		if isRead {
			return
		}
		answered = math.MaxInt64
	}
	h.mutex.Lock()
	defer h.mutex.Unlock()
	if isLost {
		h.lost++
	}
	h.operations = append(h.operations, porcupine.Operation{
		ClientId: client, Input: question, Call: int64(asked), Output: answer, Return: answered,
	})
}

// client asks any server, one question after the other.
type client struct {
	number  int
	history *history
	http    *http.Client
	session string
	asked   int
	// What it read last: keys, their values, and the index by which it can replace them.
	known map[string]known
}

type known struct {
	value string
	index uint64
}

func newClient(number int, history *history) *client {
	return &client{number: number, history: history, http: &http.Client{Timeout: answerWithin}, known: map[string]known{}}
}

// What ask says in place of a status: the answer is lost, or nobody has heard the question.
const (
	lost    = 0
	unheard = -1
)

// ask is answered with a status.
func (c *client) ask(method, path, body string) (int, []byte) {
	server := rand.IntN(servers) + 1
	request, err := http.NewRequest(method, fmt.Sprintf("http://%s:8500/v1/%s", address(server), path), strings.NewReader(body))
	if err != nil {
		panic(err)
	}
	request.Header.Set("X-Consul-Token", token)
	reply, err := c.http.Do(request)
	var network *net.OpError
	if errors.As(err, &network) && network.Op == "dial" {
		return unheard, nil
	}
	if err != nil {
		return lost, nil
	}
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	if err != nil {
		return lost, nil
	}
	return reply.StatusCode, text
}

// open has the client get a session that lives until somebody ends it.
func (c *client) open() bool {
	status, text := c.ask("PUT", "session/create", `{"NodeChecks": [], "LockDelay": "0s"}`)
	var created struct{ ID string }
	if status == http.StatusOK && json.Unmarshal(text, &created) == nil {
		c.session = created.ID
	}
	return c.session != ""
}

// read gets a key.
func (c *client) read(key string) bool {
	asked := time.Since(c.history.began)
	status, text := c.ask("GET", "kv/"+key, "")
	answer := answer{isLost: status != http.StatusOK && status != http.StatusNotFound}
	c.known[key] = known{}
	if status == http.StatusOK {
		var found []struct {
			Value       []byte
			Session     string
			ModifyIndex uint64
		}
		if err := json.Unmarshal(text, &found); err != nil || len(found) != 1 {
			panic(fmt.Sprintf("%s: %v", text, err))
		}
		answer.content = content{string(found[0].Value), found[0].Session}
		c.known[key] = known{answer.value, found[0].ModifyIndex}
	}
	c.history.add(c.number, question{what: "get", key: key}, asked, answer, answer.isLost, true)
	return !answer.isLost
}

// change writes a key in one of several ways.
func (c *client) change(key string) {
	c.asked++
	question := question{what: "put", key: key, value: fmt.Sprintf("%d.%d", c.number, c.asked), session: c.session}
	path := "kv/" + key
	before, isKnown := c.known[key]
	switch kind := rand.IntN(4); {
	case kind == 0 && isKnown:
		question.what, question.before = "swap", before.value
		path += fmt.Sprintf("?cas=%d", before.index)
	case kind == 1:
		question.what = "lock"
		path += "?acquire=" + c.session
	case kind == 2:
		question.what = "unlock"
		path += "?release=" + c.session
	}
	asked := time.Since(c.history.began)
	status, text := c.ask("PUT", path, question.value)
	if status == unheard {
		return
	}
	answer := answer{isLost: status != http.StatusOK, isDone: strings.TrimSpace(string(text)) == "true"}
	c.history.add(c.number, question, asked, answer, answer.isLost, false)
}

// work asks until the time is over.
func (c *client) work(until time.Time) {
	for time.Now().Before(until) {
		period := int(time.Since(c.history.began) / keyPeriod)
		switch kind := rand.IntN(10); {
		case kind == 0:
			c.read(key(rand.IntN(period+1), rand.IntN(keysAtOnce)))
		case kind < 5:
			c.read(key(period, rand.IntN(keysAtOnce)))
		default:
			c.change(key(period, rand.IntN(keysAtOnce)))
		}
		time.Sleep(time.Duration(rand.IntN(10)) * time.Millisecond)
	}
}

func key(period, number int) string { return fmt.Sprintf("%d-%d", period, number) }
