package store

import (
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// proposeSplit has a leader propose the Mark or the EndShard of the split in its record.
func (w *worker) proposeSplit(h *replicaHandle, kind command.Kind, record *metapb.Shard, confIndex uint64) error {
	if err := checkSplit(record); err != nil {
		return err
	}
	if kind == command.EndShard && !w.store.hasCopy(h, record) {
		return errors.New("this store has no copy of the shard")
	}
	// The entry holds only what the children derive from.
	split := &metapb.Split{Attempt: record.Split.Attempt, Children: record.Split.Children}
	value, err := proto.MarshalOptions{Deterministic: true}.Marshal(&metapb.Shard{
		Id: record.Id, Version: record.Version, Generation: record.Generation, Split: split,
	})
	if err != nil {
		return err
	}
	if err := h.checkLevel(&command.Command{Kind: kind}); err != nil {
		return errors.New(err.Message)
	}
	return h.raft.ProposeSplit(kind, fsm.Plan{ConfIndex: confIndex, Fence: fence(record.Split.Fence)}, value)
}

// hasCopy reports whether the replica could begin the children at once.
func (s *Store) hasCopy(h *replicaHandle, record *metapb.Shard) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.splits[h.shard]
	return x != nil && x.is(record) && x.stage == pdpb.SplitStage_SPLIT_STAGE_COPIED && x.record.ParentSpace == uint32(h.view.Space())
}

// shardEnd is the decoded end of a shard that has split. It is immutable.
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

// publishEnd makes the replica refuse all requests if its shard has ended. It must precede the
// responses to that batch and the start of the children (S13).
func (h *replicaHandle) publishEnd(end *fsm.End) {
	if end != nil && h.end.Load() == nil {
		h.end.Store(decodeEnd(end))
	}
}

// ended is the refusal of a shard that has ended. It tells the router where to go (S12).
func (h *replicaHandle) ended() *kvpb.ErrorDetail {
	successors := h.end.Load().successors
	d := refused(kvpb.Reason_REASON_EPOCH_STALE, h.shard, "shard %v has split into shards %d and %d", h.shard, successors[0].Shard, successors[1].Shard)
	d.Epoch, d.Successors = h.epoch(), successors
	return d
}

// errEnded is why a shard that has ended sends no snapshots: the receiver needs the children.
var errEnded = errors.New("the shard has split")
