package pd

import (
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// drains tracks the stores that should become empty.
type drains struct {
	// moving has an entry for each draining store while replicas are leaving it.
	moving map[ident.StoreID]drainStart
	stuck  map[ident.StoreID]stuckStore
}

// drainStart records since when replicas have been leaving a store without a pause, and what it held then.
type drainStart struct {
	at       time.Time
	replicas uint32
	bytes    uint64
}

// stuckStore records why a store cannot become empty, and since when.
type stuckStore struct {
	schedule.Stuck
	since time.Time
	// obstacle is the reason that users see. It is empty while the cause may still pass.
	obstacle string
}

// noteDrains updates the starting points of the drains' estimates. The caller has just started the due operations.
func (c *coordinator) noteDrains(now time.Time) {
	moving, running := map[ident.StoreID]drainStart{}, c.placing.controller.Running()
	for _, d := range c.drained() {
		id := ident.StoreID(d.Store)
		leaves := func(op *operation.Operation) bool { return op.From.Has(id) && !op.Wants(id) && op.Advances(now) }
		if !slices.ContainsFunc(running, leaves) {
			continue
		}
		start, known := c.placing.drains.moving[id]
		if !known {
			start = drainStart{at: now, replicas: d.ReplicasLeft, bytes: d.BytesLeft}
		}
		moving[id] = start
	}
	c.placing.drains.moving = moving
}

// drainProgress returns what a draining store still holds.
func (c *coordinator) drainProgress(store ident.StoreID) *pdpb.Drain {
	stuck := c.placing.drains.stuck[store]
	d := &pdpb.Drain{Store: uint64(store), Empty: true, Obstacle: stuck.obstacle}
	for i := range c.placing.survey.Shards {
		sh := &c.placing.survey.Shards[i]
		// A driver that has just taken over knows no members yet, but it has the shard's record.
		if sh.Peer(store) != nil || (len(sh.Peers) == 0 && slices.Contains(sh.Hosts, store)) {
			d.ReplicasLeft++
			d.BytesLeft += sh.Bytes
		}
		// Count the store as empty only when no shard's record in etcd lists it. Having no replica is not enough,
		// because a shard's recovery involves every listed store.
		for _, host := range sh.Hosts {
			d.Empty = d.Empty && host != store
		}
	}
	if info := c.placing.survey.Store(store); d.Empty && c.placing.survey.Settled {
		d.Stopped = info.Absent || !info.Connected()
	}
	heldUp := d.Obstacle != "" || (stuck.Shards > 0 && !stuck.Passing)
	// Fewer bytes alone are no progress, because shards also shrink in compactions.
	if start := c.placing.drains.moving[store]; !heldUp && d.ReplicasLeft < start.replicas && d.BytesLeft < start.bytes {
		rate := float64(start.bytes-d.BytesLeft) / max(1, c.placing.survey.At.Sub(start.at).Seconds())
		d.LeftMs = uint64(1000 * float64(d.BytesLeft) / rate)
	}
	return d
}

func (c *coordinator) drained() []*pdpb.Drain {
	var all []*pdpb.Drain
	for i := range c.placing.survey.Stores {
		if s := &c.placing.survey.Stores[i]; s.Draining {
			all = append(all, c.drainProgress(s.ID))
		}
	}
	return all
}

// reviewDrains notes which stores cannot become empty. It returns their issues, and those of the finished drains.
func (c *coordinator) reviewDrains(now time.Time) []health.Issue {
	var issues []health.Issue
	stuck := map[ident.StoreID]stuckStore{}
	for _, s := range schedule.FindStuck(c.input()) {
		since := now
		// In a long drain some shard is nearly always in a passing state, so only the time of one shard counts.
		if was, known := c.placing.drains.stuck[s.Store]; known && was.Passing == s.Passing && (!s.Passing || was.Shard == s.Shard) {
			since = was.since
		}
		patience := drainStuckAfter
		if s.Passing {
			patience = passingStuckAfter
		}
		record := stuckStore{Stuck: s, since: since}
		if now.Sub(since) >= patience {
			record.obstacle = s.Obstacle()
			issues = append(issues, s.Issue())
		}
		stuck[s.Store] = record
	}
	c.placing.drains.stuck = stuck
	for _, d := range c.drained() {
		if !d.Empty {
			continue
		}
		todo := fmt.Sprintf("switch it off, then `miructl store remove %d`", d.Store)
		if d.Stopped {
			todo = fmt.Sprintf("it has stopped, so run `miructl store remove %d`", d.Store)
		}
		issues = append(issues, health.Issue{What: fmt.Sprintf("store %d is drained and empty", d.Store), Todo: todo})
	}
	return issues
}
