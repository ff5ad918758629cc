package client

import (
	"context"
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// discoverLoop runs while a stream to a driver is open. It periodically asks the connected driver for the other
// drivers' addresses, and tells it which configured endpoints belong to another cluster.
//
// The loop ends early if the connected driver itself belongs to another cluster. That is possible if the stream was
// opened before the client knew its cluster ID.
func (c *Client) discoverLoop(ctx context.Context, at endpoint) {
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
			foreign = c.findForeign(ctx, append([]string{at.addr}, found.Pds...))
			if len(foreign) != before {
				c.logForeign(foreign)
				pause = firstLearnPause
			}
		}
		backOff(ctx, pause, bound)
	}
}

// findForeign returns the configured endpoints that belong to another cluster. It asks each endpoint for its cluster
// ID, except for this cluster's known drivers, which are listed in "own".
//
// These calls also help a driver that has lost its data and created a new cluster. The driver learns from them that
// its old cluster still runs.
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

// learn remembers the drivers that a Discover response lists. A process that was given only one driver's address can
// then go on when that driver fails.
func (c *Client) learn(found *pdpb.DiscoverResponse) {
	if len(found.Pds) == 0 || len(found.Pds) > maxConns/2 {
		return // Ignore an empty or implausibly long list, and keep the drivers that are already known.
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := found.Pds
	// Keep some previously known drivers, even if this response omits them. An omitted driver may be down only
	// briefly, and the client will need it if the current driver fails.
	for _, addr := range c.learned {
		if len(now) < maxRemembered && !slices.Contains(now, addr) {
			now = append(now, addr)
		}
	}
	c.learned = now
	c.prune()
}

// prune closes the connections to addresses that the client no longer lists, so that new drivers fit within maxConns.
// The caller holds mu.
func (c *Client) prune() {
	for addr, conn := range c.conns {
		if addr != c.leader && !slices.Contains(c.endpoints, addr) && !slices.Contains(c.learned, addr) {
			delete(c.conns, addr)
			_ = conn.Close()
		}
	}
}
