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
// It sends TxnAbort to the home shard, which reports its decision or aborts the attempt now. It then commits or drops
// the prepared parts accordingly. Only the home shard decides, so a Resolver is safe at any time, even while the
// coordinator or other resolvers run.
//
// It does not retry. After a failure, another Resolver starts when a request meets the lock or a store lists the
// attempt as abandoned.
type Resolver struct {
	machine
	id *kvpb.TxnAttempt
	// hashes holds a hash in each shard whose part is to be finished. If the field all is set, the hashes come from
	// the home shard's decision.
	hashes []uint32
	all    bool

	ask      *Step
	decision *kvpb.TxnDecision
	finishes []*Step
	resolved bool
}

// Resolve returns a Resolver that releases a lock. Only the transaction's home shard and the locked shard need to be
// available.
func (c *Coordinator) Resolve(lock *kvpb.TxnLock) *Resolver {
	return &Resolver{machine: machine{coordinator: c}, id: lock.Attempt, hashes: []uint32{lock.Hash}}
}

// Adopt returns a Resolver for a transaction that a store has listed as abandoned. Even if the list shows the
// transaction as committed, the Resolver first asks the home shard, because only a response proves that the commit is
// durable (X22).
func (c *Coordinator) Adopt(open *kvpb.OpenTxn) *Resolver {
	return &Resolver{machine: machine{coordinator: c}, id: open.Attempt, hashes: open.Hashes, all: open.Committed}
}

// Next implements Machine.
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
		// The home shard may forget its decision once every other shard of the transaction has applied that decision
		// (X8).
		if r.all && len(r.finishes) > 0 {
			r.work.Forget = r.id
		}
	}
	return r.takeWork(true)
}

func (r *Resolver) finish(decision *kvpb.TxnDecision) {
	r.decision = decision
	if r.all {
		r.hashes = decision.Participants // empty if the home shard has forgotten the commit meanwhile
	}
	for _, h := range r.hashes {
		hash := partition.Hash(h)
		r.finishes = append(r.finishes, r.send(&Step{Request: write.Finish(r.id, hash, decision), Hash: hash, Deadline: r.limit()}))
	}
}

// Outcome reports whether all steps have succeeded, and whether the transaction has committed. It is valid once Next
// has returned Work.Done.
func (r *Resolver) Outcome() (resolved, committed bool) { return r.resolved, r.decision.GetCommitted() }
