package sim

import (
	"slices"

	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// wakeLimit is how long a simulated store may take to answer a Wait request after the awaited key has changed. The
// limit applies only while the stores have no faults.
const wakeLimit = 100 * millisecond

// keepWaiting tests Wait, the request that returns when a key changes. Routers use Wait for blocking commands such as
// BLPOP (C19).
//
// It sends one Wait after another until the workload ends, and cancels some of them. Each is delayed at random, so
// the key may change before, while or after the leader registers the request.
func (x *collections) keepWaiting(key string) {
	if x.bank.closed {
		return
	}
	seen := x.newest(key)
	x.after(x.between(millisecond, x.bank.pause), func() { x.wait(key, seen) })
}

// wait sends a Wait request, which should return once the key has a version newer than seen.version. It fails the run
// if the store answers too late.
func (x *collections) wait(key string, seen *effect) {
	ask := &kvpb.WaitRequest{Key: []byte(key), Version: seen.version, WaitMs: 30_000, Id: x.rng.Uint64()}
	ended, since := false, x.now
	x.sendWait(ask, func(r *kvpb.Response) {
		ended = true
		if r.GetWait().GetChanged() {
			x.counts.Woken++
		}
		x.keepWaiting(key)
	})
	cancelled := x.odds(0.2)
	if cancelled {
		x.after(x.between(millisecond, 10*millisecond), func() {
			x.sendWait(&kvpb.WaitRequest{Key: ask.Key, Id: ask.Id, Cancel: true}, func(*kvpb.Response) {})
		})
	}
	x.after(2*wakeLimit, func() {
		last := x.newest(key)
		changed := !last.deleted && last.version > seen.version && slices.ContainsFunc(x.changes(key), func(e *effect) bool {
			return e.version == last.version && max(e.at, since)+wakeLimit < x.now
		})
		// A power failure may follow the scenario, and ends the stores without a response.
		healthy := !slices.ContainsFunc(x.nodes, func(n *node) bool { return len(n.powerLosses) > 0 })
		if healthy && !ended && (changed || cancelled) {
			x.fail("a Wait for %q after version %d goes on; the key has version %d, and cancelled is %v", key, seen.version, last.version, cancelled)
		}
	})
}

func (x *collections) sendWait(ask *kvpb.WaitRequest, respond func(*kvpb.Response)) {
	id := x.bank.shardOf(string(ask.Key))
	n, record := x.leader(id), x.pd.records[id-1]
	if n == nil {
		respond(nil)
		return
	}
	target := &kvpb.Target{Shard: record.Id, Epoch: &metapb.Epoch{Generation: record.Generation, Version: record.Version}}
	n.store.Submit(&store.Request{
		Call:    &kvpb.Request{Target: target, Call: &kvpb.Request_Wait{Wait: ask}},
		Respond: func(_ *store.Request, r *kvpb.Response) { respond(r) },
	})
	n.kick()
}
