package scan

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// counterRound reads the counters of some namespaces from one table of routes (R54).
//
// It sends each store one merged read for the shards that the store leads. A shard that the answer does not cover gets
// a read of its own, which can wait for locks and elections. So each shard is in exactly one answer that is added.
type counterRound struct {
	// "spread" holds the counts that need every shard, and byShard those that need one.
	spread  []*namespaceCount
	byShard map[ident.ShardID][]*namespaceCount
	queue   []*counterRead // not started yet
}

// counterRead is a request to one store, together with its response. Its target is the first of its shards.
type counterRead struct {
	shards   []parts.Piece
	merged   bool
	counts   []*namespaceCount // in the order of the request
	response *kvpb.Response    // nil if the target has been replaced, as by a split
}

// count returns when it has completed all the counts.
func (s *Scanner) count(ctx context.Context, counts []*namespaceCount) {
	for len(counts) > 0 {
		table, notReady := s.calls.Dispatcher.Routes()
		if notReady != nil {
			failCounts(counts, kvpb.Error(notReady))
			return
		}
		err := s.runRound(guard.Trusted(ctx), newCounterRound(table, counts))
		counts = slices.DeleteFunc(slices.Clone(counts), func(c *namespaceCount) bool { return c.open == 0 })
		if err != nil {
			failCounts(counts, err)
			return
		}
	}
}

func failCounts(counts []*namespaceCount, err error) {
	for _, c := range counts {
		c.result.Err = err
		close(c.done)
	}
}

func newCounterRound(table *routes.Table, counts []*namespaceCount) *counterRound {
	round := &counterRound{byShard: map[ident.ShardID][]*namespaceCount{}}
	var shards []parts.Piece
	for _, c := range counts {
		c.open, c.result, c.removals = 0, guard.Counters{}, nil
		hashes := parts.HashesOf(c.prefix)
		if hashes == partition.Whole {
			round.spread = append(round.spread, c)
			continue
		}
		route := table.FindHash(hashes.First)
		if len(round.byShard[route.Shard]) == 0 {
			shards = append(shards, parts.Divide(table, route.Range)...)
		}
		round.byShard[route.Shard] = append(round.byShard[route.Shard], c)
	}
	if len(round.spread) > 0 {
		shards = parts.Divide(table, partition.Whole)
	}
	for _, group := range parts.ByStore(shards) {
		round.enqueue(group, true)
	}
	return round
}

func (round *counterRound) enqueue(shards []parts.Piece, merged bool) {
	r := &counterRead{shards: shards, merged: merged, counts: slices.Clip(round.spread)}
	for _, shard := range shards {
		r.counts = append(r.counts, round.byShard[shard.Pin.Shard]...)
	}
	for _, c := range r.counts {
		c.open++
	}
	round.queue = append(round.queue, r)
}

// runRound ends early if a shard has split. The counts that are still open then need a round with the new routes.
func (s *Scanner) runRound(ctx context.Context, round *counterRound) error {
	ended := make(chan *counterRead, maxCounterReads)
	for running := 0; running > 0 || len(round.queue) > 0; running-- {
		for ; running < maxCounterReads && len(round.queue) > 0; running++ {
			s.startCounterRead(ctx, round.queue[0], ended)
			round.queue = round.queue[1:]
		}
		select {
		case r := <-ended:
			if r.response == nil {
				return nil
			}
			round.accept(r)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (s *Scanner) startCounterRead(ctx context.Context, r *counterRead, ended chan<- *counterRead) {
	ask, target, deadline := &kvpb.CountersRequest{}, r.shards[0].Pin, s.calls.StepDeadline(ctx)
	for i, c := range r.counts {
		ask.Namespaces = append(ask.Namespaces, c.prefix)
		ask.WithRemovals = c.onlyRemovals
		if c.isCache {
			ask.Caches = append(ask.Caches, uint32(i))
		}
	}
	if r.merged {
		ask.Others = parts.Others(r.shards, target.Shard)
		if limit := time.Now().Add(mergedCountTimeout); limit.Before(deadline) {
			deadline = limit
		}
	}
	respond := func(response *kvpb.Response) {
		r.response = response
		ended <- r
	}
	s.calls.Dispatcher.StartPinned(ctx, dispatch.Pinned{
		Pin: target, Request: &kvpb.Request{Call: &kvpb.Request_Counters{Counters: ask}},
		Deadline: deadline, Respond: respond, Moved: func(*parts.Doubt) { respond(nil) },
	})
}

// accept adds a response to its counts, and completes those that need no other.
func (round *counterRound) accept(r *counterRead) {
	got := r.response.GetCounters()
	for i, shard := range r.shards {
		if !r.covers(i) && !r.counts[0].onlyRemovals {
			round.enqueue([]parts.Piece{shard}, false)
		}
	}
	for i, c := range r.counts {
		c.unmerged = c.unmerged || (r.merged && !got.GetMerged())
		c.removals = append(c.removals, got.GetRemovals()...)
		if got != nil || !r.merged {
			counters, err := r.countersAt(i)
			c.result.AddAll(&counters)
			if err != nil && !errors.Is(c.result.Err, guard.ErrNoCounters) {
				c.result.Err = err
			}
		}
		c.open--
		if c.open == 0 {
			close(c.done)
		}
	}
}

// covers reports whether the response is final for r.shards[i].
func (r *counterRead) covers(i int) bool {
	switch got := r.response.GetCounters(); {
	case !r.merged:
		return true
	case got == nil:
		return false
	case !got.Merged: // these are the counters of the target alone
		return i == 0
	default:
		return !slices.Contains(got.LeftOut, uint64(r.shards[i].Pin.Shard))
	}
}

func (r *counterRead) countersAt(i int) (keys.Counters, error) {
	d, got := r.response.GetError(), r.response.GetCounters()
	switch {
	case d != nil:
		return keys.Counters{}, kvpb.Error(d)
	case !got.GetComplete():
		return keys.Counters{}, guard.ErrNoCounters
	}
	return keys.ParseCounters(got.Counters[i])
}
