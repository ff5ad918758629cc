package pd

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// ListEvents implements pdpb.PlacementServer. It does not wait for the coordinator.
func (a *admin) ListEvents(context.Context, *pdpb.ListEventsRequest) (*pdpb.ListEventsResponse, error) {
	t, err := a.service.leading()
	if err != nil {
		return nil, err
	}
	// Without Persistent, the tools of 1.0.0-rc.4 warn that the list is incomplete.
	return &pdpb.ListEventsResponse{Events: t.events.List(time.Now()), Persistent: true}, nil
}

// loadEvents takes over the events of earlier leaders, and adds this one's election.
func (t *term) loadEvents(ctx context.Context, driver string) error {
	stored, err := t.metaTerm.ReadEvents(ctx)
	if err != nil {
		return err
	}
	now := time.Now()
	t.events.Load(stored, now)
	t.events.Elected(driver, now)
	return nil
}

// recordEvents watches the cluster's health and saves the events, until the term ends. It has a goroutine of its own,
// so that it delays no decision of the coordinator.
func (s *Server) recordEvents(t *term) {
	failing := false
	var pace eventPace
	for {
		select {
		case <-time.After(pace.pause()):
		case <-t.ctx.Done():
			return
		}
		now := time.Now()
		// Monitors may list the events, so these must not name the keys in which replicas differ.
		status := s.lastStatus(t, false)
		pace.note(time.Since(now))
		if status.Phase != cluster.PhaseRunning {
			continue // Health is incomplete in a new cluster, and under a new leader.
		}
		t.events.Observe(status, now)
		err := t.events.Save(now, func(puts map[uint64][]byte, deletes []uint64) error {
			return t.metaTerm.WriteEvents(t.ctx, puts, deletes)
		})
		if err != nil && !failing && t.ctx.Err() == nil {
			t.log.Warn("cannot save the list of events, retrying", "cause", err)
		}
		failing = err != nil
	}
}

// eventPace holds how long the last two looks at the health took. The shorter one sets the pause, so that one stall of
// the process does not leave a long gap in the events.
type eventPace struct{ last, before time.Duration }

func (p *eventPace) note(took time.Duration) { p.last, p.before = took, p.last }

func (p *eventPace) pause() time.Duration {
	return min(max(eventInterval, eventPauseFactor*min(p.last, p.before)), maxEventInterval)
}

// recordSplitEvent brings the events up to date with the record of a shard that splits, or has tried to.
func (c *coordinator) recordSplitEvent(parent *metapb.Shard) {
	split := parent.Split
	if split.EndedMs == 0 {
		c.events.BeginOperation(c.describedSplit(parent), split.By == operation.Admin, time.Now())
		return
	}
	c.events.EndOperation(split.Operation, failureOf(splitOutcome(split)), time.Now())
}

// failureOf says why an operation has not completed. It is empty if it has.
func failureOf(r operation.Record) string {
	if r.Outcome == operation.Done {
		return ""
	}
	return r.Message()
}
