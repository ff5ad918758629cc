package scan

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/keys"
)

// ReadCounters returns the storage usage of each namespace, summed from the counters that shards keep. It implements
// guard.ReadCounters. Each shard's read is linearizable, but different shards are read at different moments. If a
// shard fails, only the namespaces with a part in that shard get an error.
func (s *Scanner) ReadCounters(ctx context.Context, namespaces ...keyspace.Namespace) []guard.Counters {
	ctx = guard.Trusted(ctx)
	for {
		// If a shard has split meanwhile, read all counters again. That is rare and cheap.
		if results, moved := s.readCountersOnce(ctx, namespaces); !moved {
			return results
		}
	}
}

// counterRead is a request to one shard for the storage usage of some namespaces, together with its response.
type counterRead struct {
	pin       parts.Pin
	request   kvpb.CountersRequest
	positions []int          // for each namespace in the request, its index in the result of ReadCounters
	response  *kvpb.Response // nil if the shard has been replaced, as by a split
}

func (s *Scanner) readCountersOnce(ctx context.Context, namespaces []keyspace.Namespace) (results []guard.Counters, moved bool) {
	results = make([]guard.Counters, len(namespaces))
	table, notReady := s.calls.Dispatcher.Routes()
	if notReady != nil {
		return failAll(results, kvpb.Error(notReady)), false
	}
	reads := divideCounters(table, namespaces)
	ended := make(chan *counterRead, min(len(reads), maxCounterReads))
	started := 0
	for done := range reads {
		for ; started < min(len(reads), done+maxCounterReads); started++ {
			s.startCounterRead(ctx, reads[started], ended)
		}
		select {
		case r := <-ended:
			if r.response == nil {
				return nil, true
			}
			r.addTo(results)
		case <-ctx.Done():
			return failAll(results, ctx.Err()), false
		}
	}
	return results, false
}

func divideCounters(table *routes.Table, namespaces []keyspace.Namespace) (reads []*counterRead) {
	byShard := map[*routes.Route]*counterRead{}
	for i, n := range namespaces {
		prefix := n.Prefix()
		for _, route := range table.Overlapping(parts.HashesOf(prefix)) {
			r := byShard[route]
			if r == nil {
				r = &counterRead{pin: parts.PinOf(route)}
				byShard[route] = r
				reads = append(reads, r)
			}
			r.request.Namespaces = append(r.request.Namespaces, prefix)
			r.positions = append(r.positions, i)
		}
	}
	return reads
}

func (s *Scanner) startCounterRead(ctx context.Context, r *counterRead, ended chan<- *counterRead) {
	respond := func(response *kvpb.Response) {
		r.response = response
		ended <- r
	}
	s.calls.Dispatcher.StartPinned(ctx, dispatch.Pinned{
		Pin: r.pin, Request: &kvpb.Request{Call: &kvpb.Request_Counters{Counters: &r.request}},
		Deadline: s.calls.StepDeadline(ctx), Respond: respond, Moved: func(*parts.Doubt) { respond(nil) },
	})
}

func (r *counterRead) addTo(results []guard.Counters) {
	for i, at := range r.positions {
		counters, err := r.countersAt(i)
		results[at].AddAll(&counters)
		if err != nil && !errors.Is(results[at].Err, guard.ErrNoCounters) {
			results[at].Err = err
		}
	}
}

func (r *counterRead) countersAt(i int) (keys.Counters, error) {
	d, got := r.response.GetError(), r.response.GetCounters()
	switch {
	case d != nil && d.Reason != kvpb.Reason_REASON_UNIMPLEMENTED:
		return keys.Counters{}, kvpb.Error(d)
	case !got.GetComplete():
		return keys.Counters{}, guard.ErrNoCounters
	}
	return keys.ParseCounters(got.Counters[i])
}

func failAll(results []guard.Counters, err error) []guard.Counters {
	for i := range results {
		results[i].Err = err
	}
	return results
}
