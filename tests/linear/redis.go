package main

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// Scripts that clients of Redis really use: the first gives back a lock if it is still theirs, the second has the first
// of a list go last.
const (
	release = `if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0`
	turn    = `local first = redis.call('LPOP', KEYS[1]) if first then redis.call('RPUSH', KEYS[1], first) end return first`
)

// Which commands each kind of key gets, the reading one first. V is a new value, or now and then the last one that this
// client has set.
var redisCommands = map[string][]string{
	"text":  {"GET K", "SET K V", "SET K V NX", "SET K V NX", "DEL K", release},
	"count": {"GET K", "INCR K"},
	"list":  {"LRANGE K 0 -1", "LPUSH K V", "LPUSH K V", "LPOP K", turn},
}

// redisQuestion is one of these commands, for a key. All new values are different.
type redisQuestion struct{ command, key, value string }

// redisAnswer is what it was told. Lost: it may have happened, now or later.
type redisAnswer struct {
	isLost bool
	text   string
}

const nothing = "nil"

// redisStep is what Redis does with a key: its text, or its items with spaces between them.
func redisStep(now string, asked redisQuestion) (answer, next string) {
	items := strings.Fields(now)
	switch asked.command {
	case "SET K V":
		return "OK", asked.value
	case "SET K V NX":
		if now == "" {
			return "OK", asked.value
		}
		return nothing, now
	case "DEL K":
		return strconv.Itoa(len(items)), ""
	case release:
		if now != "" && now == asked.value {
			return "1", ""
		}
		return "0", now
	case "INCR K":
		number, _ := strconv.Atoi(now)
		sum := strconv.Itoa(number + 1)
		return sum, sum
	case "LPUSH K V":
		return strconv.Itoa(len(items) + 1), strings.Join(append([]string{asked.value}, items...), " ")
	case "LRANGE K 0 -1":
		return "[" + now + "]", now
	}
	if len(items) == 0 {
		return nothing, now
	}
	switch asked.command {
	case "LPOP K":
		return items[0], strings.Join(items[1:], " ")
	case turn:
		return items[0], strings.Join(append(items[1:], items[0]), " ")
	}
	return now, now
}

var redisModel = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		return byKey(history, func(input any) string { return input.(redisQuestion).key })
	},
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		expected, next := redisStep(state.(string), input.(redisQuestion))
		answer := output.(redisAnswer)
		return answer.isLost || answer.text == expected, next
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v: %+v", input, output) },
}

// redisClient asks any server, over one connection after the other.
type redisClient struct {
	number     int
	history    *history
	connection net.Conn
	lines      *bufio.Reader
	asked      int
	last       string
}

func (c *redisClient) close() {
	if c.connection != nil {
		_ = c.connection.Close()
		c.connection = nil
	}
}

func (c *redisClient) open() bool {
	connection, err := net.DialTimeout("tcp", address(rand.IntN(servers)+1)+":6379", answerWithin)
	if err != nil {
		return false
	}
	c.connection, c.lines = connection, bufio.NewReader(connection)
	text, err := c.say("AUTH", token)
	if err != nil || text != "OK" {
		c.close()
	}
	return c.connection != nil
}

// say asks with these words, and reads the answer.
func (c *redisClient) say(words ...string) (string, error) {
	text := fmt.Sprintf("*%d\r\n", len(words))
	for _, word := range words {
		text += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
	}
	_ = c.connection.SetDeadline(time.Now().Add(answerWithin))
	if _, err := c.connection.Write([]byte(text)); err != nil {
		return "", err
	}
	return c.hear()
}

func (c *redisClient) hear() (string, error) {
	line, err := c.lines.ReadString('\n')
	if err != nil {
		return "", err
	}
	kind, text := line[0], strings.TrimRight(line[1:], "\r\n")
	count, _ := strconv.Atoi(text)
	switch {
	case kind == '-':
		return "-" + text, nil
	case kind == '$' && count < 0:
		return nothing, nil
	case kind == '$':
		line, err = c.lines.ReadString('\n')
		return strings.TrimRight(line, "\r\n"), err
	case kind == '*':
		items := make([]string, count)
		for place := range items {
			if items[place], err = c.hear(); err != nil {
				return "", err
			}
		}
		return "[" + strings.Join(items, " ") + "]", nil
	}
	return text, nil
}

// ask has one command done, and notes what came of it. It says whether there was an answer.
func (c *redisClient) ask(asked redisQuestion) bool {
	if c.connection == nil && !c.open() {
		return false
	}
	words := strings.Fields(asked.command)
	if asked.command == release || asked.command == turn {
		words = []string{"EVAL", asked.command, "1", "K", "V"}
	}
	for place, word := range words {
		switch word {
		case "K":
			words[place] = asked.key
		case "V":
			words[place] = asked.value
		}
	}
	began := time.Since(c.history.began)
	text, err := c.say(words...)
	isLost := err != nil || strings.HasPrefix(text, "-UNSURE")
	if err != nil || rand.IntN(20) == 0 {
		c.close()
	}
	if !isLost && strings.HasPrefix(text, "-") {
		// It was refused, so nothing may come of it.
		return false
	}
	isRead := asked.command == "GET K" || asked.command == "LRANGE K 0 -1"
	c.history.add(c.number, asked, began, redisAnswer{isLost, text}, isLost, isRead)
	return !isLost
}

// look reads a key.
func (c *redisClient) look(kind string, period int) bool {
	return c.ask(redisQuestion{command: redisCommands[kind][0], key: fmt.Sprintf("%s-%d", kind, period)})
}

// work asks until the time is over.
func (c *redisClient) work(until time.Time) {
	for time.Now().Before(until) {
		c.asked++
		kind := []string{"text", "text", "count", "list"}[rand.IntN(4)]
		period, value := int(time.Since(c.history.began)/keyPeriod), fmt.Sprintf("%d.%d", c.number, c.asked)
		command := redisCommands[kind][rand.IntN(len(redisCommands[kind]))]
		switch {
		case command == release:
			value = c.last
		case kind == "text":
			c.last = value
		}
		c.ask(redisQuestion{command, fmt.Sprintf("%s-%d", kind, period), value})
		time.Sleep(time.Duration(rand.IntN(20)) * time.Millisecond)
	}
	c.close()
}
