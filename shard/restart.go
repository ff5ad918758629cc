package shard

import (
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// CanRestart reports whether Restart may be called. A pending vote must be synced first, because the restarted
// replica would treat the vote as synced and might send it (R4).
func (r *Replica) CanRestart() bool {
	return !r.votes.waiting() && r.receiving.staged == nil && !r.receiving.switching()
}

// Restart returns a new Replica with r's ID, log and vote, as a restart of the process would (R30). The shard's data
// must be durable up to the position "applied". That position must be at least r's applied position.
//
// The caller must shut r down with Retire. It must also call Image on the new replica, and persist the result before
// sending that replica's messages.
func (r *Replica) Restart(applied raftlog.Position, conf fsm.Configuration) (*Replica, error) {
	image := r.log.Image()
	log, err := raftlog.Restore(raftlog.Persisted{
		Shard: r.shard, Generation: r.generation, Peer: r.id,
		Base: image.Base, HardState: image.HardState, Entries: image.Entries,
	}, applied, conf.ConfState, image.HardState.Term)
	if err != nil {
		return nil, err
	}
	first := max(r.writes.next, r.reads.next) + 1
	successor, err := NewReplica(r.Identity(), log, applied, conf, first, true, r.config)
	if err != nil {
		return nil, err
	}
	successor.Durable(applied.Index)
	if r.IsWarm() {
		successor.InheritWarmth()
	}
	return successor, nil
}
