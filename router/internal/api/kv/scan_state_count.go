package kv

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/keys"
)

// CountOfOneState returns how many keys a database of a namespace had at one moment. It sums the counters of a snapshot,
// because those of the live shards would count a key that moves between them twice or not at all. The error is
// guard.ErrNoCounters if a shard cannot give them. The caller in ctx must be allowed to read the database.
func (s *Service) CountOfOneState(ctx context.Context, db keyspace.Keyspace) (n int64, err error) {
	count, all := &stateScan{service: s, call: calls.Call{Context: ctx, Caller: guard.From(ctx)}}, keyspace.WithPrefix(db.Prefix())
	snapshot, _, d := s.describeSnapshot(count.call, []*kvpb.SnapshotRange{{Start: all.Start, End: all.End}})
	if d != nil {
		return 0, kvpb.Error(d)
	}
	snapshot.Owner ^= scanAllowance
	c, err := count.take(snapshot)
	if err != nil {
		return 0, err
	}
	defer func() {
		for _, step := range c.Releases(time.Now().Add(s.calls.DefaultTimeout)) {
			s.startStep(step, func(*kvpb.Response) {})
		}
	}()
	responses := make(chan *kvpb.Response, len(c.Pins))
	for _, pin := range c.Pins {
		ask := c.Page(pin, nil)
		ask.GetPinPage().CountedNamespace = db.Namespace.Prefix()
		s.calls.Dispatcher.StartAtStore(guard.Trusted(ctx), pin.Store, pin.Shard, ask, s.calls.StepDeadline(ctx), func(r *kvpb.Response) { responses <- r })
	}
	for range c.Pins {
		counters, err := countersIn(<-responses)
		if err != nil {
			return 0, err
		}
		n += int64(counters[db.DB].Keys)
	}
	return n, nil
}

func countersIn(r *kvpb.Response) (keys.Counters, error) {
	switch d, got := r.GetError(), r.GetPinPage().GetCounters(); {
	case d != nil && d.Reason != kvpb.Reason_REASON_INVALID_ARGUMENT && d.Reason != kvpb.Reason_REASON_UNIMPLEMENTED:
		return keys.Counters{}, kvpb.Error(d)
	case len(got.GetCounters()) == 0:
		return keys.Counters{}, guard.ErrNoCounters
	default:
		return keys.ParseCounters(got.Counters[0])
	}
}
