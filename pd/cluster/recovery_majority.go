package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
)

// This file recovers a shard whose leaders acknowledge only what a majority has synced (R22, R96). It does not matter
// then which store led, who has voted, or who has lost unsynced writes.

// majorityBase returns the highest intact state, if that provably holds every acknowledged write.
//
// A write beyond a base with MajorityOn would have been synced by a majority of the base's voters, or of those of the
// next configuration, which lacks at most one of them (R93). Either majority has at least half as many stores as the
// base has voters. So if fewer stores than that are unaccounted for, one of the intact ones would report the write.
//
// Every store of the set can be unaccounted for, because the next configuration may have promoted a learner.
func (sh *shard) majorityBase(intact []sealReport) (base sealReport, found bool) {
	if len(intact) == 0 {
		return sealReport{}, false
	}
	base = slices.MaxFunc(intact, sealReport.compare)
	if base.Sealed.MajoritySync != metapb.MajoritySync_MAJORITY_SYNC_ON {
		return sealReport{}, false
	}
	// Stores that have left the set may have synced entries beyond a base that is older than their departure.
	if base.generation() != sh.record.Generation || base.Applied < sh.record.LeftAt {
		return sealReport{}, false
	}
	return base, 2*sh.unaccounted(intact) < len(votersOf(base.Peers))
}

// intact returns the reports of the stores whose disks have lost nothing that they had synced.
func (sh *shard) intact(sealed []sealReport) []sealReport {
	return slices.DeleteFunc(slices.Clone(sealed), func(t sealReport) bool { return sh.lossOf(t, sealed) != "" })
}

// unaccounted counts the stores of the set that may have synced entries which no intact store reports.
//
// An empty replica usually awaits its first snapshot, but it may have given up its data to make room (R74). At least
// two other stores had synced that data then, so it matters only if two are missing.
func (sh *shard) unaccounted(intact []sealReport) int {
	n := len(sh.record.Stores) - len(intact)
	if n < 2 {
		return n
	}
	for _, t := range intact {
		if t.Applied == 0 {
			n++
		}
	}
	return n
}

// chooseByMajority plans a generation that starts from a [shard.majorityBase].
//
// It waits for a late store no longer than leases require. A store that comes later needs a snapshot only where it is
// ahead of the base, which was so for 4 of 144 replicas in TestEndToEndALateStoreDelaysNoShardAndKeepsNoCopy.
func (v *View) chooseByMajority(sh *shard, base sealReport, sealed []sealReport, missing []ident.StoreID, now time.Time) choice {
	intact := sh.intact(sealed)
	if why := findInconsistency(sh, base, intact); why != "" {
		return choice{why: why}
	}
	if len(intact) < len(sh.record.Stores) && now.Sub(sh.lastSeal) < v.timing.Grace {
		why := fmt.Sprintf("the recovery goes on by itself within %s, when any lease has expired; no write is lost", phrase.Duration(v.timing.Grace))
		if len(missing) > 0 {
			why = phrase.StoresHave(missing) + " not reported, and " + why
		}
		return choice{automatic: true, why: why}
	}
	f, why := v.formAt(sh, base, sealed, nil, now)
	return choice{formation: f, why: why}
}
