package client

import (
	"context"
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// discoverLoop discovers the other drivers while a stream is open, and reports those that belong to another cluster.
// It returns early if the stream itself leads to a driver of another cluster, which can happen to a stream that began
// before Bind.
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

// findForeign returns the configured endpoints that belong to another cluster. It asks each endpoint that is not
// known to be of this cluster. As a side effect, a driver that has lost its data learns from the call that its old
// cluster still runs.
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
		return // keep the drivers that are already known
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := found.Pds
	// Also keep drivers that are no longer listed. A driver that is down now may be back when the current one fails.
	for _, addr := range c.learned {
		if len(now) < maxRemembered && !slices.Contains(now, addr) {
			now = append(now, addr)
		}
	}
	c.learned = now
	c.prune()
}

// prune closes connections to forgotten drivers, to make room for their replacements. The
// caller holds mu.
func (c *Client) prune() {
	for addr, conn := range c.conns {
		if addr != c.leader && !slices.Contains(c.endpoints, addr) && !slices.Contains(c.learned, addr) {
			delete(c.conns, addr)
			_ = conn.Close()
		}
	}
}
