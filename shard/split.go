package shard

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// splitting is a leader's state while it proposes the entries of a split (docs/internals/split.md).
type splitting struct {
	// proposed is set from a proposal until it is applied or dropped, or the leader steps down.
	// Meanwhile commit indexes are sent at once, because followers begin the children (S15).
	proposed bool
}

// dropped lets the next instruction propose again after Raft has dropped a step of the split, as it
// does until it gives up a transfer of the leadership.
func (s *splitting) dropped(p *fsm.Proposal) {
	if p.Command.Boundary() {
		s.proposed = false
	}
}

// ProposeSplit proposes a Mark or an EndShard, if this replica leads and the plan is still valid.
// Split describes the attempt to the stores. The error is for diagnosis only.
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
		// The followers may begin the children before this replica has applied the entry (S13).
		r.lease.end()
	}
	r.splitting.proposed = true
	r.Propose(&fsm.Proposal{Command: c, Done: func(*fsm.Proposal) {}})
	return nil
}

// Ended reports whether the replica has applied the end of its shard (S12).
func (r *Replica) Ended() bool { return r.conf.End != nil }

// ElectEarly makes the child of a split elect its first leader without waiting for a timeout (S15).
// Its voters start at almost the same moment, so they take turns as after a leader's crash (R41).
// Leases need no delay here: a new replica ID has confirmed none.
func (r *Replica) ElectEarly() {
	r.suspicion = suspicion{term: r.Term(), leftTicks: r.config.ElectionTicks}
	r.suspicion.waitTicks = staggerTicks * r.rank(r.id)
	r.advanceSuspicion()
}
