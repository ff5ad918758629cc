package store

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store/cuts"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/write"
)

// This file implements cuts.ReadSnapshotHost, for the snapshots that clients read.

func (rh *replicaHost) Term() uint64 { return rh.replica.raft.Term() }

// CheckGates refuses what a scan of the range would be refused (G2). It also makes a snapshot wait for a freeze (X59).
func (rh *replicaHost) CheckGates(start, end []byte) *kvpb.ErrorDetail {
	if f := rh.replica.appliedFreezes().Overlapping(start, end, 0); f.ID != 0 {
		return write.FrozenError(f.ID, rh.replica.shard)
	}
	for g := range rh.replica.appliedGates().All() {
		if g.RefusesReads() && g.Contains(start, end) {
			return write.GateError(g, rh.replica.shard)
		}
	}
	return nil
}

func (rh *replicaHost) Blockers(start, end []byte, into []fsm.Blocker) []fsm.Blocker {
	return rh.replica.locks.BlockingRange(start, end, rh.replica.time.Load(), into)
}

func (rh *replicaHost) LockedBy(b fsm.Blocker) *kvpb.ErrorDetail {
	return write.LockedError(b.Lock(), rh.replica.raft.Now(), rh.replica.shard)
}

// AwaitRead confirms the leadership as the last step of a cut does, with a request of its own.
func (rh *replicaHost) AwaitRead(done func(*kvpb.ErrorDetail)) {
	w, h := rh.worker, rh.replica
	r := &Request{
		Call:    &kvpb.Request{Target: &kvpb.Target{Shard: uint64(h.shard)}, Call: &kvpb.Request_CutStep{}},
		Respond: func(_ *Request, got *kvpb.Response) { w.inbox.post(callback(func() { done(got.GetError()) })) },
		store:   w.store,
	}
	cutStep{requestHost: requestHost{r}, worker: w, replica: h}.RespondIfLeader(&kvpb.Response{})
}

func (rh *replicaHost) AwaitEntry(done func(*kvpb.ErrorDetail)) {
	rh.Propose(command.Command{Kind: command.Tick}, func(p *fsm.Proposal) {
		if p.Failure != nil {
			done(retryAtLeader(rh.replica.shard, p.Failure))
			return
		}
		done(nil)
	})
}

func (rh *replicaHost) HasOpenWrites() bool {
	_, all := rh.replica.raft.AppliedAll()
	return !all || rh.replica.raft.QueuedWrites() > 0
}

func (rh *replicaHost) IsExpiryDue(nowMs uint64) bool {
	return rh.replica.nextDue.Load() <= nowMs && rh.replica.time.Load() < nowMs
}

func (rh *replicaHost) Submit(p *fsm.Proposal) {
	if !rh.runs() {
		p.Fail(rh.worker.store.noReplica(rh.replica.shard))
		return
	}
	rh.replica.propose(p)
	rh.worker.touch(rh.replica)
}

// propose passes a write to Raft, unless a snapshot holds its keys back for a moment (B29).
func (h *replicaHandle) propose(p *fsm.Proposal) {
	if !h.cuts.Parks(p) {
		h.raft.SettleAbsences(&p.Command, h.locks)
		h.raft.Propose(p)
	}
}

// addPinsToPage makes a page of a snapshot cover the other shards that the request lists, as a [mergedPage]. It takes
// over the reference to r.pin.
func (r *Request) addPinsToPage() {
	ask := r.Call.GetPinPage()
	others := ask.GetPage().GetOthers()
	if ask.GetOwner() == 0 || !validOthers(others, r.shard()) {
		return
	}
	r.merged = &mergedPage{shards: make([]pageShard, 0, 1+len(others.Shards))}
	r.merged.addPin(r.shard(), r.pin)
	for _, id := range others.Shards {
		r.merged.addPin(ident.ShardID(id), r.store.services.cuts.UseReadSnapshot(ident.ShardID(id), ask.Owner, ask.Cut))
	}
	overhead := int64(len(r.merged.shards)) * shardOverhead
	r.bytes += overhead
	r.store.inFlight.Add(overhead)
}

// addPin leaves the shard out if it has no pin. The router then asks for it alone, and is refused.
func (m *mergedPage) addPin(shard ident.ShardID, pin *cuts.Pin) {
	one := pageShard{shard: shard}
	if pin != nil {
		one.view, one.at = pin.FixedView(), readTime{shard: pin.TimeMs(), leader: pin.TimeMs()}
	}
	m.shards = append(m.shards, one)
}
