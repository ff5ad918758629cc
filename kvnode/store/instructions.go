package store

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// AcceptsTerm reports whether a placement driver's term is at least as high as any that the store has seen in this
// boot. If so, the store remembers the term. Without this check, a deposed driver could discard replicas that its
// successor has created (R40).
func (s *Store) AcceptsTerm(term uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if term < s.driverTerm {
		return false
	}
	s.driverTerm = term
	return true
}

// Execute carries out an instruction of the placement driver. It ignores completed and outdated instructions. It also
// ignores an instruction for a replica whose last change is still being written; the driver repeats that instruction
// later (S2).
func (s *Store) Execute(instr *pdpb.Order) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := ident.ShardID(instr.GetShard().GetId())
	l := s.lifecycleOf(id)
	if s.stopping || l.busy() {
		return
	}
	s.assignWorker(instr.Shard)
	switch step := instr.Step.(type) {
	case *pdpb.Order_Reserve:
		s.reserve(l, instr.Shard)
	case *pdpb.Order_Form:
		s.form(l, instr.Shard)
	case *pdpb.Order_Create:
		s.create(l, instr.Shard)
	case *pdpb.Order_Change, *pdpb.Order_RaiseFence, *pdpb.Order_Transfer, *pdpb.Order_Admit,
		*pdpb.Order_Verify, *pdpb.Order_Mark, *pdpb.Order_EndShard:
		s.workerOf(id).inbox.post(instruction{instr})
	case *pdpb.Order_Suspend:
		s.workerOf(id).inbox.post(instruction{instr})
	case *pdpb.Order_PrepareSplit:
		s.prepare(l, instr.Shard)
	case *pdpb.Order_CopyParent:
		s.copyParent(l, instr.Shard)
	case *pdpb.Order_Discard:
		s.discard(l, instr, ident.PeerID(step.Discard.Peer))
	case *pdpb.Order_Seal:
		s.seal(l, instr.Shard, step.Seal.GetGeneration(), step.Seal.GetAttempt())
	case *pdpb.Order_MakeRoom:
		s.makeRoom(l, instr.Shard, step.MakeRoom)
	case *pdpb.Order_Unseal:
		s.unseal(l, step.Unseal.GetAttempt())
	default:
		s.log.Warn("unknown instruction from the placement driver; upgrade this store", "shard", id)
	}
}

// instruction carries a pdpb.Order to a running replica. The replica validates the instruction.
type instruction struct{ message *pdpb.Order }

func (e instruction) handle(w *worker) {
	h := w.replicas[ident.ShardID(e.message.Shard.Id)]
	if h == nil || !h.permitted || h.raft.Identity().Generation != e.message.Shard.Generation {
		return
	}
	if err := w.execute(h, e.message); err != nil {
		w.store.log.Debug("instruction ignored", "shard", h.shard, "order", e.message, "cause", err)
	}
	w.touch(h)
}

func (w *worker) execute(h *replicaHandle, instr *pdpb.Order) error {
	if h.belowFloor() && waitsForFloor(instr) {
		return fmt.Errorf("the shard is still at feature level %d", h.level.load())
	}
	switch step := instr.Step.(type) {
	case *pdpb.Order_Change:
		c, err := change(step.Change)
		if err != nil {
			return err
		}
		return h.raft.Change(c)
	case *pdpb.Order_RaiseFence:
		h.raft.RaiseFence(fence(step.RaiseFence.GetFence()))
	case *pdpb.Order_Verify:
		return proposeVerify(h, step.Verify)
	case *pdpb.Order_Mark:
		return w.splits.propose(h, command.Mark, instr.Shard, step.Mark.GetConfIndex())
	case *pdpb.Order_EndShard:
		return w.splits.propose(h, command.EndShard, instr.Shard, step.EndShard.GetConfIndex())
	case *pdpb.Order_Suspend:
		w.repairs.obey(h, step.Suspend)
	case *pdpb.Order_Admit:
		h.raft.Join(ident.PeerID(step.Admit.Peer))
	case *pdpb.Order_Transfer:
		return h.raft.Transfer(ident.PeerID(step.Transfer.To), step.Transfer.ConfIndex)
	}
	return nil
}

func fence(f *metapb.Fence) command.Fence {
	return command.Fence{Term: f.GetTerm(), Number: f.GetNumber()}
}

func change(o *pdpb.Change) (shard.Change, error) {
	c := shard.Change{Plan: fsm.Plan{ConfIndex: o.ConfIndex, Fence: fence(o.Fence)}}
	for _, single := range o.Changes {
		kind := raftpb.ConfChangeAddNode
		switch single.Kind {
		case pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_VOTER:
		case pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_LEARNER:
			kind = raftpb.ConfChangeAddLearnerNode
		case pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE:
			kind = raftpb.ConfChangeRemoveNode
		default:
			return c, fmt.Errorf("this version does not know the change %v", single.Kind)
		}
		c.Changes = append(c.Changes, raftmsg.ConfChangeSingle{Type: kind, NodeID: single.Peer})
	}
	return c, nil
}
