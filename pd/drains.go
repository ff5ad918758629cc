package pd

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// noteDrains records how many bytes each store holds when this driver first sees it draining. It forgets the stores
// that are no longer draining.
func (c *coordinator) noteDrains(now time.Time) {
	for i := range c.placing.snapshot.Stores {
		s := &c.placing.snapshot.Stores[i]
		if _, known := c.placing.drains[s.ID]; known == s.Draining {
			continue
		}
		delete(c.placing.drains, s.ID)
		if s.Draining {
			c.placing.drains[s.ID] = drain{began: now, bytes: float64(c.drainProgress(s.ID).BytesLeft)}
		}
	}
}

// drainProgress returns what a draining store still holds.
func (c *coordinator) drainProgress(store ident.StoreID) *pdpb.Drain {
	d := &pdpb.Drain{Store: uint64(store), Empty: true}
	for i := range c.placing.snapshot.Shards {
		sh := &c.placing.snapshot.Shards[i]
		if sh.Peer(store) != nil {
			d.ReplicasLeft++
			d.BytesLeft += sh.Bytes
		}
		// Count the store as empty only when no shard's record in etcd lists it. Having no replica is not enough,
		// because a shard's recovery involves every listed store.
		for _, host := range sh.Hosts {
			d.Empty = d.Empty && host != store
		}
	}
	if began, ok := c.placing.drains[store]; ok && float64(d.BytesLeft) < began.bytes {
		took := c.placing.snapshot.At.Sub(began.began)
		rate := (began.bytes - float64(d.BytesLeft)) / max(1, took.Seconds())
		d.LeftMs = uint64(1000 * float64(d.BytesLeft) / rate)
	}
	return d
}

func (c *coordinator) drained() []*pdpb.Drain {
	var all []*pdpb.Drain
	for i := range c.placing.snapshot.Stores {
		if s := &c.placing.snapshot.Stores[i]; s.Draining {
			all = append(all, c.drainProgress(s.ID))
		}
	}
	return all
}

func (c *coordinator) drainIssues() []health.Issue {
	var issues []health.Issue
	for _, d := range c.drained() {
		if d.Empty {
			issues = append(issues, health.Issue{
				What: fmt.Sprintf("store %d is drained and empty", d.Store),
				Todo: fmt.Sprintf("switch it off, then `miructl store remove %d`", d.Store),
			})
		}
	}
	return issues
}
