package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Only an administrator can force a recovery that may lose writes (R24). No timeout or setting ever forces one.

// chooseAccepted plans the next generation in a forced recovery, where an administrator has accepted a loss of
// writes. The old generation must be unable to continue: either a majority of the stores is sealed, or all unsealed
// stores are declared dead. Writes that only the unsealed stores hold are lost.
func (v *View) chooseAccepted(sh *shard, sealed []sealReport, missing []ident.StoreID, now time.Time) choice {
	dead := storeIDs(sh.record.Seal.Recovery.DeadStores)
	if why := v.whyNotForced(sh, sealed, missing, dead, now); why != "" {
		return choice{why: why}
	}
	base := slices.MaxFunc(sealed, func(a, b sealReport) int {
		// Prefer any replica that has data, even of an earlier generation, to a replica that is empty or unreadable.
		return cmp.Or(cmp.Compare(min(a.Applied, 1), min(b.Applied, 1)), a.compare(b))
	})
	f, why := v.formAt(sh, v.withBestTail(base, sealed, now), sealed, dead, now)
	if f != nil {
		f.Loss = "an administrator forced the recovery although writes may be missing"
		if len(missing) > 0 {
			f.Loss += fmt.Sprintf(": what only %s had applied, unless a surviving log held it", phrase.Stores(slices.Sorted(slices.Values(missing))))
		}
		f.Loss += halfTransactions
	}
	return choice{formation: f, why: why}
}

// whyNotForced says why even a forced recovery must wait; "" if it need not.
func (v *View) whyNotForced(sh *shard, sealed []sealReport, missing, dead []ident.StoreID, now time.Time) string {
	living := slices.DeleteFunc(slices.Clone(missing), func(id ident.StoreID) bool { return slices.Contains(dead, id) })
	data := slices.ContainsFunc(sealed, func(t sealReport) bool { return t.Applied > 0 })
	switch wait := v.timing.Grace - now.Sub(sh.lastSeal); {
	case len(sealed) <= len(missing) && len(living) > 0:
		return fmt.Sprintf("only %d of %d stores have stopped: the others may still act, unless they will never come back; then declare %s dead",
			len(sealed), len(sealed)+len(missing), phrase.Stores(living))
	case !data:
		return "no store that answers has any state of the shard"
	case wait > 0:
		return fmt.Sprintf("the grace period after the last seal ends in %v", wait.Round(100*time.Millisecond))
	}
	return ""
}

// Recovery is a dry run of a forced recovery. It describes what the recovery would do and might lose, or what
// prevents it.
func (v *View) Recovery(id ident.ShardID, dead []ident.StoreID, now time.Time) *pdpb.RecoverShardResponse {
	sh := v.shards[id]
	if ended := v.dormant[id]; ended != nil && ended.record.Split.Ended() {
		return &pdpb.RecoverShardResponse{Shard: uint64(id), Obstacle: "it has split: recover " + phrase.Children(ended.record.Split) + " instead"}
	}
	if sh == nil {
		return &pdpb.RecoverShardResponse{Shard: uint64(id), Obstacle: fmt.Sprintf("there is no shard %v", id)}
	}
	r := &pdpb.RecoverShardResponse{
		Shard: uint64(id), Generation: sh.record.Generation, Attempt: sh.record.GetSeal().GetAttempt(),
	}
	r.ObstacleKind, r.Obstacle = v.passingObstacle(sh, dead, now)
	if r.Obstacle == "" {
		r.Obstacle = v.recoveryObstacle(sh, dead, now)
	}
	if r.Obstacle != "" {
		return r
	}
	r.Statement = append(r.Statement, fmt.Sprintf("shard %v has had no leader in generation %d for %s",
		id, sh.record.Generation, phrase.Duration(now.Sub(sh.lastLed))))
	var base *pdpb.ReplicaReport
	var absent []ident.StoreID
	for _, store := range slices.Sorted(slices.Values(v.neededStores(sh))) {
		s := v.stores[store]
		reported := s != nil && s.hasFullReport && v.connected(s, now)
		if !reported || slices.Contains(dead, store) || s.replicas[id].GetEpoch().GetGeneration() == 0 {
			absent = append(absent, store)
			r.Statement = append(r.Statement, fmt.Sprintf("store %v: %s", store, v.absence(s, dead, now)))
			continue
		}
		held := s.replicas[id]
		r.Survivors = append(r.Survivors, uint64(store))
		r.Statement = append(r.Statement, fmt.Sprintf("store %v: has applied up to %d in generation %d, and its log ends at %d",
			store, held.Applied, held.Epoch.Generation, lastIndex(held)))
		if base.GetApplied() == 0 || (held.Applied > 0 && base.GetEpoch().GetGeneration() < held.Epoch.Generation) ||
			(base.GetEpoch().GetGeneration() == held.Epoch.Generation && base.GetApplied() < held.Applied) {
			base = held
		}
		if text := held.GetSealed().GetSuspect(); text != "" {
			r.Loss = append(r.Loss, fmt.Sprintf("what store %v had synced and its disk has lost: %s", store, text))
		}
	}
	if base.GetApplied() > 0 {
		r.Statement = append(r.Statement, fmt.Sprintf("generation %d would begin with what is applied up to %d, and what follows that in the best of these logs",
			sh.nextGeneration(), base.Applied))
		v.describeMissing(sh, r, base.Epoch.Generation, absent)
	} else if !v.describeRescue(sh, r, now) {
		r.Obstacle = "no store that answers has any state of the shard"
		return r
	}
	if sh.splitState() == metapb.SplitState_SPLIT_STATE_READY && len(dead) > 0 {
		r.Loss = append(r.Loss, fmt.Sprintf("every write to %s, if the shard's split had ended on the dead stores", phrase.Children(sh.record.Split)))
	}
	if len(absent) > 0 {
		r.Loss = append(r.Loss, fmt.Sprintf("every acknowledged write that only %s had applied and these logs lack, and what was read of it", phrase.Stores(absent)))
	}
	if len(r.Loss) > 0 {
		r.Loss = append(r.Loss, "half of a transaction over several shards: this shard's writes, or those that other shards have yet to apply")
	}
	if len(dead) > 0 {
		r.Loss = append(r.Loss, fmt.Sprintf("%s: banned from the cluster for ever, with everything of every shard on it", phrase.Stores(dead)))
	}
	return r
}

// describeMissing compares the survivors' logs with what the absent stores last reported as committed. That is a lower
// bound of the loss, because reports are up to a second old, and a new driver has none.
func (v *View) describeMissing(sh *shard, r *pdpb.RecoverShardResponse, generation uint32, absent []ident.StoreID) {
	highest := func(stores []ident.StoreID, index func(*pdpb.ReplicaReport) uint64) (most uint64) {
		for _, id := range stores {
			if report := v.stores[id].reportOf(sh); report.GetEpoch().GetGeneration() == generation {
				most = max(most, index(report))
			}
		}
		return most
	}
	r.LastIndex = highest(storeIDs(r.Survivors), lastIndex)
	if committed := highest(absent, (*pdpb.ReplicaReport).GetCommit); committed > r.LastIndex {
		r.MissingEntries = committed - r.LastIndex
		r.Statement = append(r.Statement, fmt.Sprintf("the shard had committed up to %d or more, which these logs do not reach", committed))
	}
}

// passingObstacle says why the shard needs no forced recovery, or why that is not known yet. Otherwise the text is "".
func (v *View) passingObstacle(sh *shard, dead []ident.StoreID, now time.Time) (pdpb.RecoveryObstacle, string) {
	const needless, tooEarly = pdpb.RecoveryObstacle_RECOVERY_OBSTACLE_NEEDLESS, pdpb.RecoveryObstacle_RECOVERY_OBSTACLE_TOO_EARLY
	switch {
	case sh.record.Generation == 0 || sh.ahead(): // only an administrator can end these
		return 0, ""
	case sh.endProven():
		return tooEarly, "it has just split"
	case v.hasLeader(sh, now):
		return needless, "it has a leader"
	case now.Sub(sh.lastLed) < v.timing.Leaderless:
		return tooEarly, "it had a leader a moment ago: wait"
	case v.recoversByItself(sh, now):
		return needless, "it is being recovered automatically, and needs no command"
	}
	for _, id := range dead {
		if s := v.stores[id]; s != nil && !s.wasRemoved() && v.unheard(s, now) {
			return tooEarly, fmt.Sprintf("store %v is declared dead, but may be running and not have reported yet: this placement driver has just taken over", id)
		}
	}
	return 0, ""
}

// recoversByItself reports whether an automatic recovery of the shard waits for nothing but time.
func (v *View) recoversByItself(sh *shard, now time.Time) bool {
	if !sh.sealing() || sh.record.Seal.Recovery != nil {
		return false
	}
	c := v.choose(sh, now)
	return c.automatic || c.formation != nil
}

// recoveryObstacle returns the reason why an administrator may not force a recovery of a shard without a leader, or "".
func (v *View) recoveryObstacle(sh *shard, dead []ident.StoreID, now time.Time) string {
	switch {
	case sh.record.Generation == 0:
		return "it has never been formed"
	case sh.ahead():
		return "stores run a generation that etcd does not record: restore the placement driver's data first"
	}
	needed := slices.Sorted(slices.Values(v.neededStores(sh)))
	responding := 0
	for _, id := range needed {
		if s := v.stores[id]; v.connected(s, now) && s.hasFullReport && !slices.Contains(dead, id) {
			responding++
		}
	}
	var silent []ident.StoreID
	for _, id := range needed {
		if s := v.stores[id]; !slices.Contains(dead, id) && (!v.connected(s, now) || !s.hasFullReport) {
			silent = append(silent, id)
		}
	}
	for _, id := range dead {
		if s := v.stores[id]; !sh.mayHost(id) {
			return fmt.Sprintf("store %v does not host it", id)
		} else if v.connected(s, now) {
			return fmt.Sprintf("store %v is declared dead, and it is connected", id)
		}
	}
	if 2*responding <= len(needed) && len(silent) > 0 {
		return fmt.Sprintf("only %d of %d stores answer, and the others may still act: start them, or, if they will never come back, declare %s dead",
			responding, len(needed), phrase.Stores(silent))
	}
	if responding == 0 {
		return "none of its stores answers"
	}
	if !sh.sealing() && len(silent)+len(dead) == 0 && !v.leaderImpossible(sh, now) && !v.stateless(sh, now) {
		return "all its stores answer and can still elect a leader: look at their logs"
	}
	return ""
}

func (v *View) absence(s *store, dead []ident.StoreID, now time.Time) string {
	switch {
	case s != nil && slices.Contains(dead, s.id()):
		return "declared dead"
	case v.connected(s, now) && s.hasFullReport:
		return "has no state of it"
	}
	return "does not answer"
}

// Accepted reports whether this request to force a recovery is already stored in etcd, which means that the client is
// retrying.
//
// The request names the shard's recovery attempt by its number, "attempt". Storing the request can start the next
// attempt, so attempt+1 matches too.
func (v *View) Accepted(id ident.ShardID, dead []ident.StoreID, generation uint32, attempt uint64) bool {
	sh := v.shards[id]
	if sh == nil || !sh.sealing() || sh.record.Seal.Recovery == nil || sh.record.Generation != generation {
		return false
	}
	kept := sh.record.Seal
	return attempt <= kept.Attempt && kept.Attempt <= attempt+1 && slices.Equal(storeIDs(kept.Recovery.DeadStores), dead)
}

// Recovered returns an updated shard record, which says that an administrator has forced a recovery. The recovery
// itself is still to come.
func (v *View) Recovered(id ident.ShardID, dead []ident.StoreID, now time.Time) *metapb.Shard {
	sh := v.shards[id]
	accepted := &metapb.Recovery{}
	for _, store := range dead {
		accepted.DeadStores = append(accepted.DeadStores, uint64(store))
	}
	if !sh.sealing() {
		return voidBuilding(sh.sealed(accepted), now)
	}
	next := proto.CloneOf(sh.record)
	next.Seal.Recovery = accepted
	return next
}

func storeIDs(ids []uint64) []ident.StoreID {
	var stores []ident.StoreID
	for _, id := range ids {
		stores = append(stores, ident.StoreID(id))
	}
	return stores
}
