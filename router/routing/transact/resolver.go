package transact

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// Resolver completes a transaction attempt whose router may have died (X7, X9).
//
// Each attempt has a home shard, which alone decides whether it commits. The Resolver sends TxnAbort there. The home
// shard reports its decision if it has made one, and otherwise aborts the attempt. The Resolver then passes the
// decision on to the shards that have prepared the transaction. A Resolver decides nothing itself, so it is safe to
// run even while the original router or other Resolvers are at work.
//
// A Resolver does not retry. After a failure, another Resolver starts when a request runs into the attempt's lock or
// a store reports the attempt as abandoned.
type Resolver struct {
	machine
	id *kvpb.TxnAttempt
	// These fields say which shards the Resolver must tell the transaction's outcome. "hashes" holds one key hash
	// from each of those shards. If "all" is true, the Resolver tells every shard of the transaction instead.
	hashes []uint32
	all    bool

	ask      *Step
	decision *kvpb.TxnDecision
	finishes []*Step
	resolved bool
}

// Resolve returns a Resolver that releases a lock. Only two shards need to be available: the one with the lock, and
// the one that decides whether the lock's transaction commits.
func (c *Coordinator) Resolve(lock *kvpb.TxnLock) *Resolver {
	return &Resolver{machine: machine{coordinator: c}, id: lock.Attempt, hashes: []uint32{lock.Hash}}
}

// Adopt returns a Resolver for a transaction that a store has reported as abandoned.
//
// The report may say that the transaction has committed, but that commit may not be on disk yet. So the Resolver
// always asks the deciding shard for the outcome. That shard syncs its disk before it responds (X22).
//
// It returns nil for the part of a wide attempt that may still be under way.
func (c *Coordinator) Adopt(open *kvpb.OpenTxn) *Resolver {
	if !open.Committed && c.spares(open.Attempt, open.AgeMs) {
		return nil
	}
	return &Resolver{machine: machine{coordinator: c}, id: open.Attempt, hashes: open.Hashes, all: open.Committed}
}

// Next returns what the caller must do now.
func (r *Resolver) Next(now time.Time, table *routes.Table) Work {
	r.now, r.table = now, table
	switch {
	case r.ask == nil:
		r.ask = r.send(&Step{Request: write.Abort(r.id, nil), Hash: partition.Hash(r.id.Home), Deadline: r.limit()})
	case r.decision == nil && r.ask.succeeded():
		r.finish(r.ask.response.GetTxnAbort())
	}
	if r.decision != nil && !r.resolved && !slices.ContainsFunc(r.finishes, func(s *Step) bool { return !s.succeeded() }) {
		r.resolved = true
		// The stored commit decision may be deleted once every shard of the transaction has applied it (X8).
		if r.all && len(r.finishes) > 0 {
			r.work.Forget = r.id
		}
	}
	return r.takeWork(true)
}

func (r *Resolver) finish(decision *kvpb.TxnDecision) {
	r.decision = decision
	if r.all {
		// Tell every shard of the transaction. If the stored decision has been deleted meanwhile, this list is empty
		// and nothing is sent.
		r.hashes = decision.Participants
	}
	for _, h := range r.hashes {
		hash := partition.Hash(h)
		r.finishes = append(r.finishes, r.send(&Step{Request: write.Finish(r.id, hash, decision), Hash: hash, Deadline: r.limit()}))
	}
}

// Outcome returns the Resolver's result, once Next has returned Work.Done. "resolved" is true if the Resolver has
// learned the commit decision and delivered it to the shards. "committed" is true if the decision was to commit.
func (r *Resolver) Outcome() (resolved, committed bool) { return r.resolved, r.decision.GetCommitted() }
