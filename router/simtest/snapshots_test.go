package simtest

import (
	"sync"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routertest"
)

// snapshots lets routers take snapshots beside writes, which the fake stores alone do not allow (B28). Any write or lock
// in a shard is a conflict, and no writer is held back.
type snapshots struct {
	// mu lets no request come between the check for a conflict and the step.
	mu sync.Mutex
	// marked has each shard's version at the mark of an attempt.
	marked map[[2]uint64]uint64
}

func (s *snapshots) answer(cluster *routertest.Cluster, store ident.StoreID, r *kvpb.Request) *kvpb.Response {
	s.mu.Lock()
	defer s.mu.Unlock()
	if step := r.GetCutStep(); step != nil && s.conflicts(cluster, r.Target.Shard, step) {
		return &kvpb.Response{Answer: &kvpb.Response_CutStep{CutStep: &kvpb.CutStepResponse{Store: uint64(store), Conflict: true}}}
	}
	return cluster.Answer(store, r)
}

func (s *snapshots) conflicts(cluster *routertest.Cluster, shard uint64, step *kvpb.CutStepRequest) bool {
	version, locked := cluster.StateOf(ident.ShardID(shard))
	mark := [2]uint64{step.Cut, shard}
	switch step.Step {
	case kvpb.CutStep_CUT_STEP_SNAPSHOT_MARK:
		if _, repeated := s.marked[mark]; !repeated {
			s.marked[mark] = version
		}
	case kvpb.CutStep_CUT_STEP_SNAPSHOT_PIN, kvpb.CutStep_CUT_STEP_SNAPSHOT_TAKE:
		return locked
	case kvpb.CutStep_CUT_STEP_SNAPSHOT_CONFIRM:
		return locked || version != s.marked[mark]
	}
	return false
}
