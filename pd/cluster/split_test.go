package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// In these tests shard 1, which store 1 leads, is split into shards 3 and 4.

func splittable(t *testing.T) *world {
	w := newWorld(t)
	w.SetSplitLimits(SplitLimits{DiskStop: 0.85})
	w.form()
	for s := 1; s <= 3; s++ {
		w.report(s, false, parentAt(s, 0))
	}
	return w
}

func parentAt(store int, stage pdpb.SplitStage) *pdpb.ReplicaReport {
	r := running(1, store, 1, 1)
	r.Applied, r.Commit, r.Bytes = 50, 50, 1000
	if stage != 0 {
		r.Split = &pdpb.SplitReport{Child: 3, Stage: stage, MarkIndex: 40, Copies: []*pdpb.CopySummary{{Sum: 7}, {Sum: 8}}}
	}
	return r
}

func building(shard, store int) *pdpb.ReplicaReport {
	r := reserved(shard, store)
	r.State = pdpb.ReplicaState_REPLICA_STATE_BUILDING
	return r
}

func begun(shard, store, leader int) *pdpb.ReplicaReport {
	r := running(shard, store, leader, 2<<32)
	r.Epoch, r.Applied, r.Durable = &metapb.Epoch{Generation: 2, Version: 2}, 60, 60
	r.End = &pdpb.EndProof{Parent: 1, Generation: 1, Child: uint64(shard), Index: 60, Term: 1}
	return r
}

func sealedIn(r *pdpb.ReplicaReport, generation uint32) *pdpb.ReplicaReport {
	r.State, r.Leader = pdpb.ReplicaState_REPLICA_STATE_SEALED, 0
	r.Sealed = &pdpb.SealReport{Generation: generation, Attempt: 1, AppliedTerm: 1}
	return r
}

func (w *world) record(steps ...SplitStep) {
	for _, step := range steps {
		for _, record := range append([]*metapb.Shard{step.Parent}, step.Children...) {
			w.ApplyShard(record, w.now)
		}
	}
}

// advanceSplit writes the step that is due, and returns the split.
func (w *world) advanceSplit() *metapb.Split {
	w.record(w.SplitSteps(w.now)...)
	return w.anyShard(1).record.Split
}

func (w *world) reportStage(stage pdpb.SplitStage) {
	for s := 1; s <= 3; s++ {
		w.report(s, false, parentAt(s, stage), building(3, s), building(4, s))
	}
}

func (w *world) beginSplit() {
	w.Helper()
	w.wants(w.MaySplit(1, w.now), nil)
	w.record(w.BeginSplit(1, w.HighestShard()+1, SplitOrigin{Operation: 7}, w.now))
}

func readyToSplit(t *testing.T) *world {
	w := splittable(t)
	w.beginSplit()
	w.reportStage(pdpb.SplitStage_SPLIT_STAGE_COPIED)
	w.wants(w.advanceSplit().State, metapb.SplitState_SPLIT_STATE_READY)
	return w
}

func (w *world) routed(from *pdpb.RouteVersion) string {
	update := w.Routes(from, w.now)
	text := fmt.Sprint(update.Full)
	for _, r := range update.Routes {
		text += fmt.Sprintf(" %d:%d", r.Shard, ident.PeerID(r.Leader).Store())
	}
	return text
}

func (w *world) wantsPart(got any, part string) {
	w.Helper()
	if !strings.Contains(fmt.Sprint(got), part) {
		w.Errorf("got %v, want %q in it", got, part)
	}
}

func TestOnlyASplitThatAdvancesHasAnEstimate(t *testing.T) {
	w := splittable(t)
	w.beginSplit()
	leftMsAfter := func(d time.Duration, copied uint64) uint64 {
		w.pass(d)
		for s := 1; s <= 3; s++ {
			r := parentAt(s, pdpb.SplitStage_SPLIT_STAGE_COPYING)
			r.Split.CopiedBytes, r.Split.TotalBytes = copied, 1000
			w.report(s, false, r, building(3, s), building(4, s))
		}
		w.advanceSplit()
		return w.SplitProgress(1, w.now).LeftMs
	}
	w.wants(leftMsAfter(0, 0), 0)
	w.wants(leftMsAfter(2*time.Second, 500), 2000)
	w.wants(leftMsAfter(2*EstimateLife, 500), 0)
}

func TestASplitGoesThroughItsStates(t *testing.T) {
	w := splittable(t)
	w.beginSplit()
	w.wants(w.instructions(2), "PrepareSplit 1")
	w.wantsPart(w.Survey(w.now).Shard(1).Blocked, "operation 7")
	w.reportStage(pdpb.SplitStage_SPLIT_STAGE_PREPARED)
	w.wants(w.instructions(1)+"/"+w.instructions(2), "Mark 1/")

	w.reportStage(pdpb.SplitStage_SPLIT_STAGE_COPIED)
	behind := parentAt(3, pdpb.SplitStage_SPLIT_STAGE_COPIED)
	behind.Split.BacklogBytes = readyBacklogBytes
	w.report(3, false, behind)
	w.wants(w.advanceSplit().State, metapb.SplitState_SPLIT_STATE_BUILDING)
	w.wants(w.SplitProgress(1, w.now).Waits, "store 3 has 1.0 MiB to catch up with")
	w.reportStage(pdpb.SplitStage_SPLIT_STAGE_COPIED)
	w.wants(len(w.advanceSplit().Children[1].Members), 3)
	w.wants(w.instructions(1), "EndShard 1")
	w.wants(w.Summary(w.now).ShardsTotal, 2)

	before := w.RouteVersion()
	w.report(1, false, begun(3, 1, 1), begun(4, 1, 2))
	w.report(2, false, begun(3, 2, 1), begun(4, 2, 2))
	w.wants(w.advanceSplit().EndIndex, 60)
	w.wants(w.routed(before), "true 3:1 4:2 2:2")
	w.wants(w.instructions(3), "Form 3, Form 4")
	w.wants(w.advanceSplit().State, metapb.SplitState_SPLIT_STATE_ENDED)
	w.wantsPart(w.MaySplit(3, w.now), "is not done")
	_, err := w.CancelSplit(1, "", w.now)
	w.wantsPart(err, "cannot be undone")

	w.report(3, false, begun(3, 3, 1), begun(4, 3, 2))
	w.wants(w.advanceSplit().State, metapb.SplitState_SPLIT_STATE_DONE)
	w.wants(w.instructions(3), "Discard 1")
	w.wants(len(w.Inspect(w.now).Replicas(3)), 3) // health does not see the parent
	w.wants(len(w.ShardStatuses(nil, w.now)), 3)
	w.wantsPart(w.MaySplit(1, w.now), "already been split into shards 3 and 4")
}

func TestASplitThatCannotWorkIsRefused(t *testing.T) {
	stats := func(s *pdpb.StoreStats) func(*world) { return func(w *world) { w.stores[2].stats = s } }
	for reason, change := range map[string]func(*world){
		"not reached feature level": func(w *world) { w.shards[1].record.Formation.Level = uint32(level.Oldest - 1) },
		"each child needs":          func(w *world) { w.shards[1].record.Range.Last = 2*MinShardHashes - 2 },
		"disk of store 2 to 90 %":   stats(&pdpb.StoreStats{CapacityBytes: 10_000, AvailableBytes: 2000}),
		"2 of at most 4 replicas":   stats(&pdpb.StoreStats{MaxReplicas: 4}),
		"store 4 has not reported":  func(w *world) { w.register(4, 1); w.began = w.now.Add(-time.Minute) },
		"etcd does not record":      func(w *world) { w.report(3, false, building(9, 3)) },
		"is being drained":          func(w *world) { w.stores[2].record.State = metapb.StoreState_STORE_STATE_DRAINING },
		"is being split":            func(w *world) { w.beginSplit() },
		"one shard at a time":       func(w *world) { w.record(w.BeginSplit(2, 3, SplitOrigin{}, w.now)) },
		"a learner": func(w *world) {
			r := parentAt(1, 0)
			r.Peers[2].Role = metapb.PeerRole_PEER_ROLE_LEARNER
			w.report(1, false, r)
		},
	} {
		w := splittable(t)
		change(w)
		w.wantsPart(w.MaySplit(1, w.now), reason)
	}
}

func TestASplitIsGivenUp(t *testing.T) {
	withSplit := func(change func(*pdpb.SplitReport)) func(*world) {
		return func(w *world) {
			r := parentAt(2, pdpb.SplitStage_SPLIT_STAGE_COPIED)
			change(r.Split)
			w.report(1, false, parentAt(1, pdpb.SplitStage_SPLIT_STAGE_COPIED))
			w.report(2, false, r)
		}
	}
	for reason, change := range map[string]func(*world){
		"store 2 has no copy":       withSplit(func(r *pdpb.SplitReport) { r.Stage = pdpb.SplitStage_SPLIT_STAGE_FAILED }),
		"hold different records":    withSplit(func(r *pdpb.SplitReport) { r.Copies[1].Sum++ }),
		"at different indexes":      withSplit(func(r *pdpb.SplitReport) { r.MarkIndex++ }),
		"has passed placement.disk": func(w *world) { w.stores[2].stats = &pdpb.StoreStats{CapacityBytes: 100, AvailableBytes: 10} },
		"no progress for 10 min": func(w *world) {
			w.pass(splitStallTime + time.Second)
			w.reportStage(pdpb.SplitStage_SPLIT_STAGE_COPYING)
		},
	} {
		w := splittable(t)
		w.beginSplit()
		w.reportStage(pdpb.SplitStage_SPLIT_STAGE_COPYING)
		w.wants(w.advanceSplit().State, metapb.SplitState_SPLIT_STATE_BUILDING)
		change(w)
		w.wantsPart(w.advanceSplit().CancelReason, reason)
		w.wants(w.instructions(3), "Discard 3, Discard 4")
		w.wants(w.shards[1].record.Split.Diverged, strings.Contains(reason, "different"))
	}
}

func TestAReadySplitIsVoidOnlyBehindAHigherFence(t *testing.T) {
	w := readyToSplit(t)
	next, err := w.CancelSplit(1, "asked", w.now)
	w.wants(err, nil)
	w.record(SplitStep{Parent: next})
	w.wants(w.advanceSplit().State, metapb.SplitState_SPLIT_STATE_READY)
	fenced := parentAt(1, pdpb.SplitStage_SPLIT_STAGE_COPIED)
	fenced.Fence = w.Instructions(w.sessions[1])[0].GetRaiseFence().GetFence()
	w.report(1, false, fenced)
	split := w.advanceSplit()
	w.wants(fmt.Sprint(split.State, " ", split.CancelReason), "SPLIT_STATE_VOID asked")
}

func TestProofOfTheEndCancelsARecovery(t *testing.T) {
	for _, proven := range []bool{false, true} {
		w := readyToSplit(t)
		w.ApplyShard(w.shards[1].sealed(nil), w.now)
		for s := 1; s <= 3; s++ {
			r := sealedIn(parentAt(s, pdpb.SplitStage_SPLIT_STAGE_COPIED), 1)
			if proven && s == 2 {
				r.End = begun(3, s, 0).End
			}
			w.report(s, false, r)
		}
		next := w.Resolutions(w.now)
		if proven {
			w.wants(len(next), 0)
			w.wants(w.advanceSplit().State, metapb.SplitState_SPLIT_STATE_ENDED)
			w.wants(w.dormant[1].sealing(), false)
			continue
		}
		w.wants(fmt.Sprint(next[0].Split.State, next[0].Generation, next[0].Version), "SPLIT_STATE_VOID 3 3")
	}
}

func TestAnOldCopyOfEtcdDiscardsNoChild(t *testing.T) {
	w := splittable(t)
	w.beginSplit()
	w.record(SplitStep{Parent: voided(w.shards[1].record, "", w.now)})
	w.report(2, true, begun(3, 2, 2), building(4, 2), running(2, 2, 2, 1))
	w.wants(w.instructions(2), "")
	w.wants(w.Inspect(w.now).Shard(1).SplitUnrecorded, true)
	w.wants(w.Survey(w.now).Settled, false)
}

// withoutState returns a cluster in which store 1 alone had begun the children, and is gone.
func withoutState(t *testing.T) *world {
	w := readyToSplit(t)
	w.report(1, false, begun(3, 1, 0), begun(4, 1, 0))
	w.advanceSplit()
	w.pass(time.Minute)
	for s := 2; s <= 3; s++ {
		parent := parentAt(s, 0)
		parent.Applied += uint64(s)
		w.report(s, false, parent, sealedIn(building(3, s), 1))
	}
	return w
}

func TestAChildWithoutStateIsCopiedFromItsEndedParent(t *testing.T) {
	w := withoutState(t)
	w.wants(w.instructions(2), "Form 3, Form 4")
	w.wants(w.Inspect(w.now).Outage(3).Stateless, true)
	ended := parentAt(2, 0)
	ended.End = begun(3, 2, 0).End
	w.report(2, false, ended)
	w.wants(w.instructions(2), "CopyParent 3, Form 4")
}

func TestAForcedRecoveryOfAChildCopiesTheNewestParent(t *testing.T) {
	w := withoutState(t)
	dry := w.Recovery(3, []ident.StoreID{1}, w.now)
	w.wants(dry.Obstacle, "")
	w.wantsPart(dry.Statement, "store 3 has applied up to 53; the parent ended at 60")
	w.wantsPart(dry.Loss, "every write to shard 3 since the split")
	w.ApplyShard(w.Recovered(3, []ident.StoreID{1}, w.now), w.now)
	for s := 2; s <= 3; s++ {
		w.report(s, false, sealedIn(building(3, s), 2))
	}
	w.pass(w.timing.Grace)
	w.wants(len(w.Resolutions(w.now)), 0)
	w.wants(w.instructions(2)+"/"+w.instructions(3), "Form 4/CopyParent 3, Form 4")

	copied := sealedIn(begun(3, 3, 0), 2)
	copied.Applied, copied.End = 53, nil
	w.report(3, false, copied)
	f := w.Resolutions(w.now)[0].Formation
	w.wants(fmt.Sprint(f.Generation, f.Source, f.BaseIndex, len(f.Members)), "3 3 53 2")
}
