package sentinel

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/access"
	"github.com/miruvor/miruvor/router/resp/commands"
	"github.com/miruvor/miruvor/router/resp/wire"
)

// switchMaster is the only channel with events.
const switchMaster = "+switch-master"

func (c *conn) subscriptions() int { return len(c.channels) + len(c.patterns) }

// listOf returns the subscriptions that a command changes.
func (c *conn) listOf(verb string) *[]string {
	if strings.HasPrefix(verb, "p") {
		return &c.patterns
	}
	return &c.channels
}

func runSubscribe(c *conn, args [][]byte) {
	verb := wire.Lower(args[0])
	list := c.listOf(verb)
	if c.subscriptions() == 0 {
		c.announced = c.server.currentGroup()
	}
	for _, arg := range args[1:] {
		channel := string(arg)
		if !slices.Contains(*list, channel) {
			if c.subscriptions() == maxSubscriptions || len(channel) > maxChannelBytes {
				c.writer.Fail(fmt.Sprintf("ERR a Sentinel connection has at most %d subscriptions of %d bytes: only %s has events", maxSubscriptions, maxChannelBytes, switchMaster))
				return
			}
			*list = append(*list, channel)
		}
		c.confirm(verb, channel)
	}
}

func runUnsubscribe(c *conn, args [][]byte) {
	verb := wire.Lower(args[0])
	list := c.listOf(verb)
	var channels []string
	for _, arg := range args[1:] {
		channels = append(channels, string(arg))
	}
	if len(channels) == 0 {
		channels = slices.Clone(*list)
	}
	if len(channels) == 0 {
		c.writer.Push(3, verb)
		c.writer.Null()
		c.writer.Int(int64(c.subscriptions()))
	}
	for _, channel := range channels {
		*list = slices.DeleteFunc(*list, func(s string) bool { return s == channel })
		c.confirm(verb, channel)
	}
}

func (c *conn) confirm(verb, channel string) {
	c.writer.Push(3, verb)
	c.writer.Text(channel)
	c.writer.Int(int64(c.subscriptions()))
}

// announce sends a subscriber the masters that have moved. One that is slow skips those in between.
func (c *conn) announce() {
	if c.subscriptions() == 0 {
		return
	}
	old, next := c.announced, c.server.currentGroup()
	if old == next || len(next.routers) == 0 {
		return
	}
	c.announced = next
	c.quit = c.quit || errors.Is(c.caller.Err(), access.ErrBadCredentials)
	for _, n := range c.names() {
		from, to := old.master(n.namespace), next.master(n.namespace)
		if from != "" && from != to {
			c.publish(strings.Join([]string{n.name, spaced(from), spaced(to)}, " "))
		}
	}
}

func spaced(addr string) string {
	host, port, _ := net.SplitHostPort(addr)
	return host + " " + port
}

func (c *conn) publish(event string) {
	w := c.writer
	if slices.Contains(c.channels, switchMaster) {
		w.Push(3, "message")
		w.Text(switchMaster)
		w.Text(event)
		c.server.switches.Add(1)
	}
	for _, pattern := range c.patterns {
		if commands.Glob(pattern).Matches([]byte(switchMaster)) {
			w.Push(4, "pmessage")
			w.Text(pattern)
			w.Text(switchMaster)
			w.Text(event)
			c.server.switches.Add(1)
		}
	}
}
