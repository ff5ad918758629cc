package shard

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// splitting is a leader's state while it proposes the entries of a split (docs/internals/split.md).
type splitting struct {
	// proposed is set while an entry of a split is in flight: until it is applied or dropped, or the leader steps
	// down. Meanwhile the leader sends commit indexes at once, because followers wait for the commit to start the
	// split's children (S15).
	proposed bool
}

// dropped is called when Raft has dropped a proposal, as Raft does during a leadership transfer. If the proposal was
// a step of a split, the placement driver's next instruction may propose that step again.
func (s *splitting) dropped(p *fsm.Proposal) {
	if p.Command.Boundary() {
		s.proposed = false
	}
}

// ProposeSplit proposes a Mark or an EndShard, if this replica leads and the plan is still valid. The parameter split
// becomes the command's value, and describes the split to the stores. The error is for diagnosis only.
func (r *Replica) ProposeSplit(kind command.Kind, plan fsm.Plan, split []byte) error {
	c := command.Command{Kind: kind, Fence: plan.Fence, Number: int64(plan.ConfIndex), Value: split}
	switch {
	case r.leaderTerm == 0 || r.departure.transferring():
		return fmt.Errorf("replica %v does not lead shard %v", r.id, r.shard)
	case r.Ended(), r.splitting.proposed:
		return nil
	case r.conf.Joint() || r.changing() || r.conf.Index != plan.ConfIndex:
		return errors.New("the members have changed")
	case plan.Fence.Less(r.conf.Fence):
		return fmt.Errorf("stale fence: the shard has %v, the split has %v", r.conf.Fence, plan.Fence)
	}
	if err := c.Validate(); err != nil {
		return err
	}
	if kind == command.EndShard {
		// End the lease now: followers may start the split's children before this replica has applied the entry
		// (S13).
		r.lease.end()
	}
	r.splitting.proposed = true
	r.Propose(&fsm.Proposal{Command: c, Done: func(*fsm.Proposal) {}})
	return nil
}

// Ended reports whether the replica has applied the entry with which a split ends its shard (S12).
func (r *Replica) Ended() bool { return r.conf.End != nil }

// ElectEarly makes the child of a split elect its first leader without waiting for a timeout (S15). Its voters start
// at almost the same moment, so they campaign one after another, as after a leader's crash (R41). They need not wait
// for a lease to expire, because a new replica has never confirmed a lease.
func (r *Replica) ElectEarly() {
	r.suspicion = suspicion{term: r.Term(), leftTicks: r.config.ElectionTicks}
	r.suspicion.waitTicks = staggerTicks * r.rank(r.id)
	r.advanceSuspicion()
}
