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

// propose makes a leader propose one of a split's two log commands: Mark, which starts the copy, or EndShard, which
// completes the split. "record" is the metadata of the shard being split.
func (ws *workerSplits) propose(h *replicaHandle, kind command.Kind, record *metapb.Shard, confIndex uint64) error {
	if err := localspace.CheckSplit(record); err != nil {
		return err
	}
	if kind == command.EndShard && !ws.store.hasCopy(h, record) {
		return errors.New("this store has no copy of the shard")
	}
	// The log entry holds only those fields of the parent's metadata that are needed to derive the children's
	// metadata.
	split := &metapb.Split{Attempt: record.Split.Attempt, Children: record.Split.Children}
	value, err := proto.MarshalOptions{Deterministic: true}.Marshal(&metapb.Shard{
		Id: record.Id, Version: record.Version, Generation: record.Generation, Split: split,
		Formation: &metapb.Formation{LossyGeneration: record.Formation.NewestLoss()},
	})
	if err != nil {
		return err
	}
	plan := fsm.Plan{ConfIndex: confIndex, Fence: fence(record.Split.Fence)}
	if kind == command.EndShard && !h.drained() {
		ws.endWhenDrained(h, plan, value)
		return nil
	}
	return h.raft.ProposeSplit(kind, plan, value)
}

// endWhenDrained proposes EndShard. The state machine rejects EndShard while a transaction is prepared (X11). So the
// proposal waits, without blocking the worker, until all prepared transactions have ended. If the wait times out, the
// placement driver asks for EndShard again.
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

// shardEnd describes a completed split: the log position at which the parent stopped serving, and the children that
// replace it. It is immutable.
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

// publishEnd makes the replica refuse all requests once its shard has split. The applier must call it right after
// committing the batch with EndShard. The call must come before the applier answers any request of the batch, or starts
// the child shards (S13).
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
	// Redirect to the children only if the request's range version is lower than the children's. Such a request was
	// routed before the split. An equal or higher version means that a recovery has cancelled the split, so the
	// parent is in service again (S18).
	if len(children) != fsm.Children || min(children[0].Epoch.Version, children[1].Epoch.Version) <= routed.GetVersion() {
		return s.noReplica(id)
	}
	return hasSplit(id, children)
}

// runningChildren lists this store's running replicas of the given shard's children, sorted by shard ID. It returns
// nil while the store still has a replica of the parent.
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

// errEnded is the error for an attempt to send a snapshot of a shard that has split. The receiver needs snapshots of
// the child shards instead.
var errEnded = errors.New("the shard has split")
