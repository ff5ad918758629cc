package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Others may join, or come up, after a stream has begun: so the question is asked
// again, after the first pause and then ever more seldom.
const (
	firstLearnPause = time.Second
	maxLearnPause   = 10 * time.Second
)

// maxRemembered bounds the drivers that are kept though nobody speaks of them any
// more: as many as a cluster has.
const maxRemembered = 3

// learnOn learns of the other drivers for as long as a stream lives, and reports
// foreign ones. It returns early if the stream itself leads to a foreign driver,
// which can happen to a stream that began before Bind.
func (c *Client) learnOn(ctx context.Context, at endpoint) {
	var foreign []*pdpb.ForeignDriver
	for pause := firstLearnPause; ctx.Err() == nil; pause = min(2*pause, maxLearnPause) {
		var bound <-chan struct{}
		if c.cluster.Load() == 0 {
			bound = c.bound
		}
		found, err := c.identify(ctx, at, &pdpb.DiscoverRequest{ForeignDrivers: foreign})
		if isForeign(err) {
			return
		}
		if err == nil {
			c.learn(found)
			before := len(foreign)
			if foreign = c.findForeign(ctx, append([]string{at.addr}, found.Pds...)); len(foreign) != before {
				c.logForeign(foreign)
				pause = firstLearnPause
			}
		}
		rest(ctx, pause, bound)
	}
}

// findForeign asks the configured endpoints, except those known to be of this
// cluster, which cluster they belong to. The call also tells a driver that has
// lost its data that its old cluster still runs.
func (c *Client) findForeign(ctx context.Context, own []string) (foreign []*pdpb.ForeignDriver) {
	for _, addr := range c.endpoints {
		if c.cluster.Load() == 0 || slices.Contains(own, addr) {
			continue
		}
		conn, err := c.conn(addr)
		if err == nil {
			_, err = c.identify(ctx, endpoint{addr, conn}, &pdpb.DiscoverRequest{})
		}
		if e, ok := errors.AsType[*ForeignError](err); ok {
			foreign = append(foreign, &pdpb.ForeignDriver{Addr: addr, Cluster: uint64(e.Driver)})
		}
	}
	return foreign
}

func (c *Client) logForeign(foreign []*pdpb.ForeignDriver) {
	for _, d := range foreign {
		c.options.Log.Warn("skipping a placement driver of another cluster; see miructl cluster health",
			"addr", d.Addr, "its_cluster", ident.ClusterID(d.Cluster), "cluster", c.caller().Cluster)
	}
}

// learn remembers the drivers that one of them has listed, so that a process
// which was given one address outlives that driver.
func (c *Client) learn(found *pdpb.DiscoverResponse) {
	if len(found.Pds) == 0 || len(found.Pds) > maxConns/2 {
		return // what is known stays
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := found.Pds
	for _, addr := range c.learned { // who is down now may be back when this one dies
		if len(now) < maxRemembered && !slices.Contains(now, addr) {
			now = append(now, addr)
		}
	}
	c.learned = now
	c.prune()
}

// prune closes connections to drivers of which nobody speaks any more, so that
// those which replaced them find room. It is called with mu held.
func (c *Client) prune() {
	for addr, conn := range c.conns {
		if addr != c.leader && !slices.Contains(c.endpoints, addr) && !slices.Contains(c.learned, addr) {
			delete(c.conns, addr)
			_ = conn.Close()
		}
	}
}
