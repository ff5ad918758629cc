package sentinel

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/glob"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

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
		c.announced = c.server.awaitView(c.names())
	}
	for _, arg := range args[1:] {
		channel := string(arg)
		if !slices.Contains(*list, channel) {
			if c.subscriptions() == maxSubscriptions || len(channel) > maxChannelBytes {
				c.writer.Refuse(redislimit.Other.Errorf("ERR a Sentinel connection has at most %d subscriptions of %d bytes: use a pattern",
					maxSubscriptions, maxChannelBytes))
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

// announce tells a subscriber how the routers and masters have changed since it was last told. A slow subscriber gets
// only the net change, and misses the states in between.
func (c *conn) announce() {
	if c.subscriptions() == 0 {
		return
	}
	old, next := c.announced, c.server.view.Load()
	if old == next || len(next.routers) == 0 {
		return
	}
	c.announced = next
	c.quit = c.quit || errors.Is(c.caller.Err(), access.ErrBadCredentials)
	lost, joined := old.routers.without(next.routers), next.routers.without(old.routers)
	for _, n := range c.names() {
		from, to := old.announced(n), next.announced(n)
		if to == "" {
			continue
		}
		if from != "" && from != to {
			c.announceSwitch(n.name, from, to, !next.routers.serves(old.master(n.namespace)))
		}
		of := n.name + " " + spaced(to)
		c.announceRouters(lost, lost.replicas(n, old.master(n.namespace)), "+sdown", "+sdown", of)
		c.announceRouters(joined, joined.replicas(n, next.master(n.namespace)), "+sentinel", "+slave", of)
	}
}

// announceSwitch publishes the events of a failover. They include +sdown and +odown, which say that the old master is
// down.
//
// Those two events must not be sent before the new master is known. The client library node-redis ignores
// +switch-master, and asks for the master as soon as it gets them. If it asked too early, it would not learn the new
// address.
func (c *conn) announceSwitch(name, from, to string, down bool) {
	old := name + " " + spaced(from)
	if down {
		c.publish("+sdown", "master "+old)
		c.publish("+odown", "master "+old+" #quorum 1/1")
	}
	sent := c.publish(switchMaster, old+" "+spaced(to))
	c.server.switches.Add(sent)
}

// announceRouters tells a subscriber about routers that have joined or left. It publishes an event on sentinelChannel
// for each given router other than the local one, and an event on replicaChannel for each replica address.
func (c *conn) announceRouters(routers group, replicas []string, sentinelChannel, replicaChannel, master string) {
	for _, r := range routers.others(c.server.config.Self) {
		c.publish(sentinelChannel, fmt.Sprintf("sentinel %s %s @ %s", runID(r.SentinelAddr), spaced(r.SentinelAddr), master))
	}
	for _, addr := range replicas {
		c.publish(replicaChannel, fmt.Sprintf("slave %s %s @ %s", addr, spaced(addr), master))
	}
}

func spaced(addr string) string {
	host, port, _ := net.SplitHostPort(addr)
	return host + " " + port
}

func (c *conn) publish(channel, event string) (sent int64) {
	w := c.writer
	if slices.Contains(c.channels, channel) {
		w.Push(3, "message")
		w.Text(channel)
		w.Text(event)
		sent++
	}
	for _, pattern := range c.patterns {
		if glob.Pattern(pattern).Matches([]byte(channel)) {
			w.Push(4, "pmessage")
			w.Text(pattern)
			w.Text(channel)
			w.Text(event)
			sent++
		}
	}
	return sent
}
