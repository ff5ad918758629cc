package cluster

import (
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// MajorityFacts says whether a majority of the voters syncs each write before it is acknowledged. In the default mode,
// the settings alone do not prove that: each shard must have the rule in its log (R96).
type MajorityFacts struct {
	// Holds is the promise for all shards.
	Holds bool
	// AwaitsLevel is set if the default mode needs a raise of the feature level.
	AwaitsLevel bool
	// Off counts the shards whose leaders report that they lack the rule, and Unknown those of which no leader has
	// reported to this driver. Both are zero outside the default mode.
	Off, Unknown int
	// OffSince is the earliest time since which one of the shards in Off has lacked the rule.
	OffSince time.Time
}

// shardMajority is what a shard's leader last reported about R96. It stays valid while the shard has no leader, because
// the rule is replicated.
type shardMajority struct {
	known, on bool
	since     time.Time
}

// Majority says whether the cluster can promise that a majority syncs each write.
func (v *View) Majority() MajorityFacts {
	switch v.Durability().Certain().Mode() {
	case metapb.DurabilityDisk:
		return MajorityFacts{Holds: true}
	case metapb.DurabilityFast:
		return MajorityFacts{}
	case metapb.DurabilityDefault:
	}
	// The tally is cached, because each router's stream asks every second.
	if v.majority == nil {
		v.majority = v.tallyMajority()
	}
	f := *v.majority
	f.AwaitsLevel = v.bootstrapped && v.Level() < level.MajoritySync
	f.Holds = v.bootstrapped && !f.AwaitsLevel && f.Off+f.Unknown == 0
	return f
}

// MajorityForRouters returns the promise for the routers. It is nil while a new leading driver only lacks reports.
// Routers then keep what they know, so that an election of drivers changes no reply of WAITAOF.
func (v *View) MajorityForRouters(now time.Time) *bool {
	f := v.Majority()
	if f.Unknown > 0 && f.Off == 0 && !f.AwaitsLevel && now.Sub(v.began) <= settleTime {
		return nil
	}
	return &f.Holds
}

func (v *View) tallyMajority() *MajorityFacts {
	f := &MajorityFacts{}
	for _, sh := range v.shards {
		switch m := v.majorityOf(sh); {
		case !m.known:
			f.Unknown++
		case !m.on:
			f.Off++
			if f.OffSince.IsZero() || m.since.Before(f.OffSince) {
				f.OffSince = m.since
			}
		}
	}
	return f
}

// majorityOf answers for a new child of a split with its parent, from which it inherits the rule.
func (v *View) majorityOf(sh *shard) shardMajority {
	if parent := v.anyShard(ident.ShardID(sh.record.Parent)); !sh.majority.known && parent != nil {
		return parent.majority
	}
	return sh.majority
}

// observeMajority takes the report of a shard's leader.
func (v *View) observeMajority(sh *shard, r *pdpb.ReplicaReport, now time.Time) {
	on := r.MajoritySync == metapb.MajoritySync_MAJORITY_SYNC_ON
	if !sh.majority.known || sh.majority.on != on {
		sh.majority = shardMajority{known: true, on: on, since: now}
		v.majority = nil
	}
}

// Majority says whether a majority syncs each write, and what is missing otherwise.
func (in Inspector) Majority() MajorityFacts { return in.view.Majority() }

// NeedsFrozenVoter reports whether a store's voter is frozen for its rebuild, while the shard's other
// voters that can sync are no majority (R73).
func (in Inspector) NeedsFrozenVoter(id ident.ShardID, store ident.StoreID) bool {
	sh := in.view.shards[id]
	if sh == nil || !in.view.led(sh, in.now) {
		return false
	}
	voters, syncing, frozen := votersOf(sh.leaderView.peers), 0, false
	for _, p := range voters {
		s := in.view.stores[ident.StoreID(p.Store)]
		switch {
		case ident.StoreID(p.Store) == store:
			frozen = in.view.connected(s, in.now) && s.reportOf(sh).GetFrozen()
		case !s.reportOf(sh).GetFrozen() && !in.conditionsOf(sh, p, 0).Blocks(fitness.Sync|fitness.Commit):
			syncing++
		}
	}
	return frozen && 2*syncing <= len(voters)
}
