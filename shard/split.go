package shard

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// splitting tracks whether the leader has proposed a step of a shard split in the Raft log (docs/internals/split.md).
type splitting struct {
	// "proposed" is set when the leader proposes a step of a split. It is cleared when that proposal is applied or
	// dropped, or the leader steps down.
	//
	// Meanwhile the leader sends each new commit index without delay. Followers cannot start the new shards until
	// they learn of the commit (S15).
	proposed bool
}

// The method "dropped" handles a proposal that Raft has dropped, for example during a leadership transfer. If p was a
// step of a split, the method allows that step to be proposed again.
func (s *splitting) dropped(p *fsm.Proposal) {
	if p.Command.Boundary() {
		s.proposed = false
	}
}

// ProposeSplit proposes one of two steps of a shard split:
//   - command.Mark makes the stores start copying the data.
//   - command.EndShard makes the new shards take over.
//
// "split" is the encoded description of the split. "plan" names the Raft configuration and the fence for which the
// split was planned. ProposeSplit returns an error if either is outdated, or if this replica does not lead. A nil
// error does not mean that the step will commit.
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
		// Give up the read lease before proposing the entry that hands this shard over to its children. Followers may
		// apply that entry before the leader does, and the children may then accept writes. A read under the old
		// lease would miss those writes (S13).
		r.lease.end()
	}
	r.splitting.proposed = true
	r.Propose(&fsm.Proposal{Command: c, Done: func(*fsm.Proposal) {}})
	return nil
}

// Ended reports whether the shard has been split: the replica has applied the entry at which the child shards take
// over (S12).
func (r *Replica) Ended() bool { return r.conf.End != nil }

// ElectEarly makes a shard that a split has just created elect its first leader without waiting for a timeout (S15).
// All its voters start at almost the same moment. To avoid a tied vote, they campaign one after another, as they do
// after a leader's crash (R41). They need not wait for a read lease to expire, because the new shard has never had
// one.
func (r *Replica) ElectEarly() {
	r.suspicion = suspicion{term: r.Term(), leftTicks: r.config.ElectionTicks}
	r.suspicion.waitTicks = staggerTicks * r.rank(r.id)
	r.advanceSuspicion()
}
