package cluster

import (
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// A split replaces a shard, the parent, by two children (docs/internals/split.md). The parent "ends" when it applies
// the log entry that hands its range over to the children. The split's state is in the parent's record, and each step
// is written there before stores are instructed:
//
//	BUILDING  the stores copy the parent                      then READY or VOID
//	READY     the leader is told to end the parent            then ENDED or VOID
//	ENDED     a store has proof of the end; children serve    then DONE
//	DONE      the parent's replicas are discarded
//	VOID      abandoned; the children's replicas are discarded
//
// Only READY is uncertain: the parent may have ended, and its children may serve, before the driver hears of it. So
// READY becomes VOID only when the handover is ruled out. Either the parent has applied a higher fence, or a recovery
// has sealed a majority on which the parent had not ended (S18).
//
// View.shards holds the shards that serve. A parent that has ended, and a child that has not begun, are in
// View.dormant, where routes, health and the schedulers do not see them.

// SplitStep holds the next record of a split's parent, and the children's records if they change too. One etcd
// transaction writes them all.
type SplitStep struct {
	Parent   *metapb.Shard
	Children []*metapb.Shard
}

// SplitSteps returns the next step of each split that can advance.
func (v *View) SplitSteps(now time.Time) (steps []SplitStep) {
	for _, sh := range v.splitting() {
		if step := v.splitStep(sh, now); step.Parent != nil {
			steps = append(steps, step)
		}
	}
	return steps
}

// Splitting reports whether any split is under way.
func (v *View) Splitting() bool { return len(v.splits) > 0 }

// splitting lists the shards that are being split, ordered by ID.
func (v *View) splitting() []*shard { return sortShards(v.splits) }

func (sh *shard) splitState() metapb.SplitState { return sh.record.GetSplit().GetState() }

func (v *View) splitStep(sh *shard, now time.Time) SplitStep {
	if sh.ahead() {
		return SplitStep{}
	}
	switch sh.splitState() {
	case metapb.SplitState_SPLIT_STATE_BUILDING:
		return SplitStep{Parent: v.afterBuilding(sh, now)}
	case metapb.SplitState_SPLIT_STATE_READY:
		if sh.endProven() {
			return sh.ended()
		}
		return SplitStep{Parent: v.afterReady(sh, now)}
	case metapb.SplitState_SPLIT_STATE_ENDED:
		if v.whyParentKept(sh, now) == "" {
			return SplitStep{Parent: sh.done(now)}
		}
	default: // the split is over
	}
	return SplitStep{}
}

func (v *View) afterBuilding(sh *shard, now time.Time) *metapb.Shard {
	if why := v.whyGivenUp(sh, now); why != "" {
		return voided(sh.record, why, now)
	}
	if v.fencedOff(sh) {
		return voided(sh.record, voidFailover, now)
	}
	if why := v.whyCopiesDiffer(sh); why != "" {
		next := voided(sh.record, why, now)
		next.Split.Diverged = true
		return next
	}
	if _, waits := v.buildingStep(sh, now); waits != "" {
		return nil
	}
	next := proto.CloneOf(sh.record)
	next.Split.State = metapb.SplitState_SPLIT_STATE_READY
	for _, c := range next.Split.Children {
		for _, store := range next.Stores {
			id := v.reportsOf(ident.ShardID(c.Shard))(ident.StoreID(store)).Peer
			c.Members = append(c.Members, &metapb.Peer{Id: id, Store: store, Role: metapb.PeerRole_PEER_ROLE_VOTER})
		}
	}
	return next
}

// afterReady decides whether a split that has finished copying (state READY) must be abandoned, and if so takes the
// next step. It returns the updated shard record, or nil if no step is due.
//
// Abandoning takes two steps, because the shard's leader may already have been told to switch to the new shards.
// First the reason is recorded, and the leader is told to apply a higher fence, which invalidates the instruction to
// switch. Once the fence is applied, the split becomes VOID. If the switch comes first, the split completes after
// all.
func (v *View) afterReady(sh *shard, now time.Time) *metapb.Shard {
	reason := sh.record.Split.CancelReason
	if v.fencedOff(sh) {
		if reason == "" {
			reason = voidFailover
		}
		return voided(sh.record, reason, now)
	}
	if reason != "" {
		return nil
	}
	if why := v.whyGivenUp(sh, now); why != "" {
		return cancelled(sh.record, why, now)
	}
	return nil
}

// fencedOff reports whether a replica has applied a fence higher than the split's fence. If so, the split can never
// complete.
//
// A split completes with the log entry EndShard, after which the shard applies nothing more. The higher fence was
// applied, so EndShard cannot have come before it. EndShard cannot come later either: the fence invalidates it in
// this generation, and no other generation accepts it.
func (v *View) fencedOff(sh *shard) bool {
	reports := v.reportsOf(sh.id())
	return slices.ContainsFunc(sh.record.Stores, func(store uint64) bool {
		r := reports(ident.StoreID(store))
		return r.GetEpoch().GetGeneration() == sh.record.Generation && below(sh.record.Split.Fence, r.Fence)
	})
}

// whyGivenUp says why a pending split should not go on; "" if it should.
func (v *View) whyGivenUp(sh *shard, now time.Time) string {
	for _, id := range storeIDs(sh.record.Stores) {
		s, r := v.stores[id], v.splitReport(sh, id)
		switch {
		case s == nil || v.gone(s, now):
			return fmt.Sprintf("store %v %s", id, voidStoreGone)
		case r.GetStage() == pdpb.SplitStage_SPLIT_STAGE_FAILED:
			return fmt.Sprintf("store %v %s: %s", id, voidCopyLost, phrase.Printable(r.Reason))
		case diskUse(s.stats, 0) > v.splitLimits.diskStop():
			return fmt.Sprintf("the disk of store %v %s", id, voidDisk)
		}
	}
	if lv := &sh.leaderView; lv.conf.generation == sh.record.Generation && !joint(lv.peers) && !sh.votersAreStores() {
		return voidMembers
	}
	if v.stalled(sh, now) {
		_, waits := v.pendingStep(sh, now)
		return fmt.Sprintf("%s %s: %s", voidStalled, phrase.Duration(splitStallTime), waits)
	}
	return ""
}

// votersAreStores reports whether all members are voters, with one voter on each store that the shard's record lists.
func (sh *shard) votersAreStores() bool {
	peers := sh.leaderView.peers
	return len(peers) == len(sh.record.Stores) && !slices.ContainsFunc(peers, func(p *metapb.Peer) bool {
		return p.Role != metapb.PeerRole_PEER_ROLE_VOTER || !sh.mayHost(ident.StoreID(p.Store))
	})
}

// splitReport returns a store's report about the current attempt to split the shard, or nil. Reports about other
// attempts are ignored.
func (v *View) splitReport(sh *shard, store ident.StoreID) *pdpb.SplitReport {
	if r := v.reportsOf(sh.id())(store).GetSplit(); sh.record.Split.HasChild(r.GetChild()) {
		return r
	}
	return nil
}

// whyCopiesDiffer checks that all stores have copied the same data into the new shards of a split (S9). It describes
// a difference, or returns "" if there is none. Stores that are still copying are skipped.
func (v *View) whyCopiesDiffer(sh *shard) string {
	var first *pdpb.SplitReport
	var firstStore ident.StoreID
	for _, id := range storeIDs(sh.record.Stores) {
		switch r := v.splitReport(sh, id); {
		case r.GetStage() != pdpb.SplitStage_SPLIT_STAGE_COPIED:
		case first == nil:
			first, firstStore = r, id
		case r.MarkIndex != first.MarkIndex:
			return fmt.Sprintf("stores %v and %v copied the shard at different indexes, %d and %d", firstStore, id, first.MarkIndex, r.MarkIndex)
		case !slices.EqualFunc(r.Copies, first.Copies, func(a, b *pdpb.CopySummary) bool { return proto.Equal(a, b) }):
			return fmt.Sprintf("stores %v and %v hold different records at index %d", firstStore, id, r.MarkIndex)
		}
	}
	return ""
}

// splitPace is what the current leading driver has seen of a pending split's progress.
type splitPace struct {
	step         int
	copied       uint64
	leastBacklog uint64
	progressed   time.Time
	// These two fields are the starting point for measuring the split's copy rate. firstSeen is when this driver
	// first saw the split's progress. firstCopied is the number of bytes copied by then.
	firstCopied uint64
	firstSeen   time.Time
}

// stalled notes the progress of a split, and reports whether there has been none for too long.
func (v *View) stalled(sh *shard, now time.Time) bool {
	p := &sh.pace
	step, _ := v.pendingStep(sh, now)
	copied, backlog := v.copyProgress(sh)
	if p.progressed.IsZero() || step > p.step {
		p.step, p.leastBacklog, p.progressed = step, math.MaxUint64, now
	}
	if copied > p.copied || backlog < p.leastBacklog {
		p.copied, p.leastBacklog, p.progressed = max(p.copied, copied), min(p.leastBacklog, backlog), now
	}
	if p.firstSeen.IsZero() && step == stepCopy {
		p.firstCopied, p.firstSeen = copied, now
	}
	return now.Sub(p.progressed) > splitStallTime
}

// noteEnd saves a store's proof that a splitting shard has ended (S16). The handover is durable, so the proof never
// expires. A proof is ignored if one from a later generation is already saved.
func (v *View) noteEnd(proof *pdpb.EndProof) {
	if proof == nil {
		return
	}
	if sh := v.anyShard(ident.ShardID(proof.Parent)); sh != nil && proof.Generation >= sh.end.GetGeneration() {
		sh.end = proof
	}
}

// endProven reports whether a store has sent proof that the split in the shard's record has taken effect.
func (sh *shard) endProven() bool {
	return sh.end.GetGeneration() == sh.record.Generation && sh.record.Split.HasChild(sh.end.GetChild())
}

// endedUnrecorded reports whether a split of the shard has taken effect without etcd knowing of it. A split is always
// recorded as READY before it takes effect (S5), so true means that etcd has lost that record.
func (sh *shard) endedUnrecorded() bool {
	if sh.end == nil || sh.end.Generation < sh.record.Generation {
		return false
	}
	return !sh.endProven() || (sh.splitState() != metapb.SplitState_SPLIT_STATE_READY && !sh.record.Split.Ended())
}

// ended returns the updated etcd records for a shard that has split, and for the children that take over its range.
// Any running recovery of the old shard is cancelled.
func (sh *shard) ended() SplitStep {
	next := proto.CloneOf(sh.record)
	if sh.sealing() {
		next = sh.retired()
	}
	split := next.Split
	split.State, split.CancelReason = metapb.SplitState_SPLIT_STATE_ENDED, ""
	split.EndIndex, split.EndTerm = sh.end.Index, sh.end.Term
	step := SplitStep{Parent: next}
	for _, c := range split.Children {
		step.Children = append(step.Children, next.BegunChild(c, split.EndIndex, split.EndTerm))
	}
	return step
}

// whyParentKept says why the replicas of a shard that has split are still needed. It returns "" if they may be
// discarded (S22).
func (v *View) whyParentKept(parent *shard, now time.Time) string {
	for _, id := range parent.record.Split.ChildIDs() {
		child := v.shards[ident.ShardID(id)]
		if child == nil || child.sealing() || !v.led(child, now) || child.leaderView.conf.generation != child.record.Generation {
			return fmt.Sprintf("shard %d has no leader", id)
		}
		for _, p := range child.leaderView.peers {
			r := v.reportOf(child, p, now)
			synced := r.GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING && r.Durable >= max(1, child.record.Formation.BaseIndex)
			if p.Role == metapb.PeerRole_PEER_ROLE_VOTER && !synced {
				return fmt.Sprintf("shard %d does not run on store %d yet", id, p.Store)
			}
		}
	}
	return ""
}

func (sh *shard) done(now time.Time) *metapb.Shard {
	next := proto.CloneOf(sh.record)
	next.Stores = nil
	next.Split.State, next.Split.EndedMs = metapb.SplitState_SPLIT_STATE_DONE, now.UnixMilli()
	return next
}

// voided returns a copy of the record in which the pending split is abandoned (state VOID).
func voided(record *metapb.Shard, why string, now time.Time) *metapb.Shard {
	next := proto.CloneOf(record)
	split := next.Split
	split.State, split.CancelReason, split.EndedMs = metapb.SplitState_SPLIT_STATE_VOID, why, now.UnixMilli()
	return next
}

// cancelled returns a copy of the shard's record in which the pending split is cancelled.
//
// A split that is still copying (BUILDING) is abandoned at once. A split that has finished copying (READY) may
// already have taken effect, so it only gets a CancelReason. View.afterReady abandons that split later, when it is
// safe to do so.
func cancelled(record *metapb.Shard, why string, now time.Time) *metapb.Shard {
	if record.Split.State == metapb.SplitState_SPLIT_STATE_BUILDING {
		return voided(record, why, now)
	}
	next := proto.CloneOf(record)
	next.Split.CancelReason = why
	return next
}

// CancelSplit returns the shard's updated record, in which its split is cancelled. It returns an error if the split
// cannot be cancelled.
func (v *View) CancelSplit(id ident.ShardID, why string, now time.Time) (*metapb.Shard, error) {
	switch sh := v.splits[id]; {
	case sh == nil:
		return nil, fmt.Errorf("shard %v is not being split", id)
	case sh.ahead():
		return nil, fmt.Errorf("shard %v: %s", id, sh.whyBlocked())
	case sh.record.Split.Ended() || sh.endProven():
		return nil, fmt.Errorf("shard %v has been replaced by %s, and a split cannot be undone", id, phrase.Children(sh.record.Split))
	default:
		return cancelled(sh.record, why, now), nil
	}
}

// anyShard returns a shard whether or not it serves, nil if etcd does not know it.
func (v *View) anyShard(id ident.ShardID) *shard {
	if sh := v.shards[id]; sh != nil {
		return sh
	}
	return v.dormant[id]
}

// file moves a shard into the right maps after the shard's record has changed. A shard that serves requests belongs
// in v.shards, and any other shard in v.dormant. A shard that is splitting is also in v.splits.
func (v *View) file(sh *shard, was *metapb.Shard, now time.Time) {
	id, split := sh.id(), sh.record.Split
	if split.GetAttempt() != was.GetSplit().GetAttempt() {
		sh.pace = splitPace{}
	}
	delete(v.splits, id)
	if split.Pending() || split.GetState() == metapb.SplitState_SPLIT_STATE_ENDED {
		v.splits[id] = sh
	}
	served := v.shards[id] != nil
	if served && (!sh.record.Serves() || sh.record.Version != was.Version) {
		v.changes++
		v.rangesChanged = v.changes
	}
	switch serves := sh.record.Serves(); {
	case serves && !served:
		delete(v.dormant, id)
		v.shards[id], v.sorted, v.majority = sh, nil, nil
		v.observeEarlierReports(sh, now)
	case !serves:
		delete(v.shards, id)
		v.dormant[id], v.sorted, v.majority = sh, nil, nil
	}
}

// observeEarlierReports processes the reports that arrived for a split's new shard before the shard began to serve.
// The driver cannot wait for new reports instead, because stores report a replica only when it changes.
func (v *View) observeEarlierReports(sh *shard, now time.Time) {
	if sh.record.Parent == 0 {
		return
	}
	for _, id := range storeIDs(sh.record.Stores) {
		if r := v.reportsOf(sh.id())(id); r != nil {
			v.observeReplica(v.stores[id], nil, r, now)
		}
	}
}
