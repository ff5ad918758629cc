package store

import (
	"cmp"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// propose makes a leader propose a Mark or EndShard command, for the split that the given shard record describes.
func (ws *workerSplits) propose(h *replicaHandle, kind command.Kind, record *metapb.Shard, confIndex uint64) error {
	if err := localspace.CheckSplit(record); err != nil {
		return err
	}
	if kind == command.EndShard && !ws.store.hasCopy(h, record) {
		return errors.New("this store has no copy of the shard")
	}
	// The entry holds only the fields from which the children's records are derived.
	split := &metapb.Split{Attempt: record.Split.Attempt, Children: record.Split.Children}
	value, err := proto.MarshalOptions{Deterministic: true}.Marshal(&metapb.Shard{
		Id: record.Id, Version: record.Version, Generation: record.Generation, Split: split,
		Formation: &metapb.Formation{LossyGeneration: record.Formation.NewestLoss()},
	})
	if err != nil {
		return err
	}
	if err := h.checkLevel(&command.Command{Kind: kind}); err != nil {
		return errors.New(err.Message)
	}
	plan := fsm.Plan{ConfIndex: confIndex, Fence: fence(record.Split.Fence)}
	if kind == command.EndShard && !h.drained() {
		ws.endWhenDrained(h, plan, value)
		return nil
	}
	return h.raft.ProposeSplit(kind, plan, value)
}

// endWhenDrained proposes EndShard once the shard has no prepared transaction. Until then the state machine would
// reject the command (X11). If the wait for the transactions fails, the placement driver repeats the instruction.
func (ws *workerSplits) endWhenDrained(h *replicaHandle, plan fsm.Plan, value []byte) {
	if h.txns.ending {
		return
	}
	h.txns.ending = true
	ws.worker.drains.begin(h, func(refusal *kvpb.ErrorDetail) {
		h.txns.ending = false
		if refusal != nil {
			ws.store.log.Debug("the shard cannot end yet", "shard", h.shard, "cause", refusal.Message)
			return
		}
		if err := h.raft.ProposeSplit(command.EndShard, plan, value); err != nil {
			ws.store.log.Debug("the shard cannot end yet", "shard", h.shard, "cause", err)
		}
	})
}

// hasCopy reports whether this store has finished copying the replica's data for the split, and so could start the
// children at once.
func (s *Store) hasCopy(h *replicaHandle, record *metapb.Shard) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.splits[h.shard]
	return x != nil && x.is(record) && x.stage == pdpb.SplitStage_SPLIT_STAGE_COPIED && x.record.ParentSpace == uint32(h.view.Space())
}

// shardEnd describes where a shard has ended in a split, and which children succeed it. It is immutable.
type shardEnd struct {
	proof      *pdpb.EndProof
	successors []*kvpb.Successor
}

func decodeEnd(end *fsm.End) *shardEnd {
	parent, err := parseSplit(end.Split)
	invariant.NoError(err, "decode the end of a shard")
	e := &shardEnd{proof: &pdpb.EndProof{
		Parent: parent.Id, Generation: parent.Generation, Child: parent.Split.Children[0].Shard, Index: end.At.Index, Term: end.At.Term,
	}}
	for _, c := range parent.Split.Children {
		child := parent.BegunChild(c, end.At.Index, end.At.Term)
		e.successors = append(e.successors, &kvpb.Successor{
			Shard: child.Id, Range: child.Range, Peers: c.Members,
			Epoch: &metapb.Epoch{Generation: child.Generation, Version: child.Version},
		})
	}
	return e
}

// publishEnd makes the replica refuse all requests if its shard has ended in a split. It must be called before any
// request in the batch with the EndShard entry is answered, and before the children start (S13).
func (h *replicaHandle) publishEnd(end *fsm.End) {
	if end != nil && h.end.Load() == nil {
		h.end.Store(decodeEnd(end))
	}
}

// ended returns the refusal of a shard that has split. The refusal names the children, so that the router can retry
// there (S12).
func (h *replicaHandle) ended() *kvpb.ErrorDetail {
	d := hasSplit(h.shard, h.end.Load().successors)
	d.Epoch = h.epoch()
	return d
}

func hasSplit(id ident.ShardID, successors []*kvpb.Successor) *kvpb.ErrorDetail {
	d := refused(kvpb.Reason_REASON_EPOCH_STALE, id, "shard %v has split into shards %d and %d", id, successors[0].Shard, successors[1].Shard)
	d.Successors = successors
	return d
}

// splitOrNoReplica refuses a request for a shard that does not run here. If both children of the shard run here, the
// refusal names them. A router can thus follow a completed split without the placement driver (S22).
func (s *Store) splitOrNoReplica(id ident.ShardID, routed *metapb.Epoch) *kvpb.ErrorDetail {
	children := s.runningChildren(id)
	// If the request's range version is not below the children's, a recovery has cancelled the split and the parent
	// serves again. Do not redirect such a request to the children (S18).
	if len(children) != fsm.Children || min(children[0].Epoch.Version, children[1].Epoch.Version) <= routed.GetVersion() {
		return s.noReplica(id)
	}
	return hasSplit(id, children)
}

// runningChildren lists a shard's children that run here, by ID. It returns none while the store still has a
// replica of the parent.
func (s *Store) runningChildren(parent ident.ShardID) (children []*kvpb.Successor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if parent == 0 || s.replicas[parent] != nil {
		return nil
	}
	for _, l := range s.replicas {
		if h := l.running; h != nil && h.row.Parent == uint64(parent) {
			children = append(children, &kvpb.Successor{Shard: h.row.Id, Range: h.row.Range, Epoch: h.epoch(), Peers: peers(&h.status.Load().Conf)})
		}
	}
	slices.SortFunc(children, func(a, b *kvpb.Successor) int { return cmp.Compare(a.Shard, b.Shard) })
	return children
}

// errEnded refuses to send a snapshot of a shard that has split. The receiver needs snapshots of the children
// instead.
var errEnded = errors.New("the shard has split")
