package shard

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// SettleAbsences must be called for a command right before [Replica.Propose]; see [fsm.Absences.Settle].
func (r *Replica) SettleAbsences(c *command.Command, txns *fsm.Txns) {
	txns.Absences.Settle(c, func(key []byte) bool {
		isLocked := len(txns.BlockingRead(key, math.MaxUint64, nil)) > 0
		return r.anyUnapplied(func(earlier *command.Command) bool { return earlier.MayCreate(key, isLocked) })
	})
}

// anyUnapplied reports whether a command in the queue or in the log matches, and is not known to be applied.
func (r *Replica) anyUnapplied(matches func(*command.Command) bool) bool {
	isMatch := func(p *fsm.Proposal) bool { return matches(&p.Command) }
	if slices.ContainsFunc(r.writes.queued, isMatch) {
		return true
	}
	// A pending entry reaches the log only with the next Ready.
	for _, pending := range r.writes.pending {
		if slices.ContainsFunc(pending.proposals, isMatch) {
			return true
		}
	}
	// The applier owns the proposals of committed entries, and those of a former leader have none here.
	entries := r.log.All().Entries
	for i := len(entries) - 1; i >= 0 && entries[i].GetIndex() > r.applied; i-- {
		if anyInEntry(entries[i], matches) {
			return true
		}
	}
	return r.applied < r.log.Base().Index
}

func anyInEntry(e *raftpb.Entry, matches func(*command.Command) bool) bool {
	if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
		return false
	}
	_, d, err := command.Decode(e.Data)
	d.Buffers = command.BorrowBuffers()
	defer d.Buffers.Release()
	var c command.Command
	for err == nil && d.Next(&c) {
		if matches(&c) {
			return true
		}
	}
	return err != nil
}
