package simtest

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
)

// client is a Redis client that never repeats a command.
type client struct {
	world  *world
	number int
	router int
	random *rand.Rand
	conn   net.Conn // nil while it has none
	in     *bufio.Reader
}

func newClient(w *world, number int) *client {
	return &client{world: w, number: number, router: number % len(w.routers), random: rand.New(rand.NewPCG(w.seed, uint64(1+number)))}
}

// run makes its calls alone or in short pipelines. In every third seed they are for a namespace of one shard.
func (c *client) run() (calls []*call) {
	defer c.disconnect()
	if c.world.leases != nil {
		return c.runOnLeases()
	}
	if c.world.seed%6 < 2 {
		calls = c.shareTransactions()
	}
	for quota := callsPerClient + len(calls)/2; len(calls) < quota; {
		first, length, draw := len(calls), max(1, c.random.IntN(8)-3), newCall
		if c.random.IntN(12) == 0 {
			length, draw = 4, scriptOfOneRound
		}
		if c.random.IntN(8) == 0 {
			length, draw = 7, scriptOrCommand
		}
		if c.world.seed%3 == 2 {
			draw = func(r *rand.Rand, token string) *call { return callInNamespace(r, c.number%len(keysOfRouter), token) }
		}
		if c.world.wideAfterKeys() > 0 && c.random.IntN(3) > 0 {
			draw = callOfManyKeys
		}
		if c.world.sharesGets() && c.random.IntN(6) == 0 {
			length, draw = len(stringKeys), getsOf(stringKeys)
			quota += length // these reads do not replace other calls
		}
		for range length {
			next := draw(c.random, fmt.Sprintf("%c%d%s", 'A'+c.number, len(calls), tokenEnd))
			if c.random.IntN(4) == 0 {
				next.precedeWith(withoutKeys[c.random.IntN(len(withoutKeys))])
			}
			for _, earlier := range calls[first:] {
				if c.world.pipelines() == resp.PipelinesOrdered || slices.ContainsFunc(earlier.accesses, next.usesKeyOf) {
					next.after = append(next.after, earlier)
				}
			}
			calls = append(calls, next)
		}
		c.send(calls[first:]...)
		time.Sleep(time.Duration(c.random.IntN(int(10 * time.Millisecond))))
	}
	return calls
}

func (c *call) usesKeyOf(other access) bool {
	return slices.ContainsFunc(c.accesses, func(a access) bool { return a.key == other.key })
}

// send sends a pipeline and records its replies.
func (c *client) send(pipeline ...*call) {
	w := c.world
	if c.conn == nil {
		c.conn = w.router(c.router).listener.dial()
		c.in = bufio.NewReader(c.conn)
	}
	var out strings.Builder
	for _, next := range pipeline {
		next.called, next.calledAt, next.outcome = w.order.Add(1), time.Now(), unknown
		for _, command := range next.commands {
			out.WriteString(redistest.Encode(command...))
		}
	}
	go func(conn net.Conn) { _, _ = io.WriteString(conn, out.String()) }(c.conn) // a pipe has no buffer
	_ = c.conn.SetReadDeadline(time.Now().Add(w.patience(len(pipeline))))
	for _, next := range pipeline {
		if err := c.receive(next); err != nil {
			if err != io.EOF && err != io.ErrUnexpectedEOF {
				w.t.Errorf("%v: %v", next, err)
			}
			c.disconnect()
			return
		}
	}
}

func (c *client) receive(to *call) error {
	replies := make([]reply, len(to.commands))
	for i := range replies {
		if err := replies[i].read(c.in); err != nil {
			return err
		}
	}
	to.returned, to.returnedAt = c.world.order.Add(1), time.Now()
	results, failure := to.results(replies)
	to.failure = failure
	switch {
	case strings.HasPrefix(failure, "UNKNOWN"):
	case failure != "":
		to.outcome = refused
	case len(results) != len(to.accesses):
		return fmt.Errorf("the replies are %v", replies)
	default:
		to.outcome = succeeded
		for i, result := range results {
			to.accesses[i].result = strings.ReplaceAll(result.String(), padding, "")
		}
	}
	return nil
}

func (c *client) disconnect() {
	if c.conn != nil {
		_ = c.conn.Close()
		c.conn = nil
	}
}

// reply is a value of RESP2. A null is its zero value.
type reply struct {
	text, failure string
	items         []reply
}

func (r *reply) read(in *bufio.Reader) error {
	line, err := in.ReadString('\n')
	if err != nil {
		return err
	}
	body := strings.TrimSuffix(line[1:], "\r\n")
	n, _ := strconv.Atoi(body) // only a length is used
	switch {
	case line[0] == '-':
		r.failure = body
	case line[0] == '+', line[0] == ':':
		r.text = body
	case n < 0:
	case line[0] == '$':
		bulk := make([]byte, n+2)
		_, err = io.ReadFull(in, bulk)
		r.text = string(bulk[:n])
	default:
		r.items = make([]reply, n)
		for i := 0; i < n && err == nil; i++ {
			err = r.items[i].read(in)
		}
	}
	return err
}

func (r reply) String() string {
	all := r.text + r.failure
	for _, item := range r.items {
		all += item.String()
	}
	return all
}
