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
func (v *View) chooseByMajority(sh *shard, base sealReport, sealed []sealReport, missing []ident.StoreID, now time.Time) choice {
	intact := sh.intact(sealed)
	if why := findInconsistency(sh, base, intact); why != "" {
		return choice{why: why}
	}
	waited := now.Sub(sh.lastSeal)
	late := slices.DeleteFunc(slices.Clone(missing), func(id ident.StoreID) bool { return !v.mayReturnAhead(sh, id, now) })
	switch {
	case len(late) > 0 && waited < v.lateStoreWait(base.Bytes):
		return choice{automatic: true, why: fmt.Sprintf("%s not reported, and the recovery goes on by itself within %s; no write is lost",
			phrase.StoresHave(late), phrase.Duration(max(maxLateStoreWait, v.timing.Grace)))}
	case len(intact) < len(sh.record.Stores) && waited < v.timing.Grace:
		return choice{automatic: true, why: "the recovery goes on by itself as soon as any lease of the last leader has expired; no write is lost"}
	}
	f, why := v.formAt(sh, base, sealed, nil, now)
	return choice{formation: f, why: why}
}

// mayReturnAhead reports whether a missing store may still arrive with entries beyond the base. It cannot if it is
// gone for good, or if the shard went on without it before the outage.
func (v *View) mayReturnAhead(sh *shard, id ident.StoreID, now time.Time) bool {
	s := v.stores[id]
	if s == nil || isRemoved(s.record) || v.successorOf(s, now) != nil {
		return false
	}
	return s.lastReport.IsZero() || sh.lastLed.Sub(s.lastReport) <= v.timing.Disconnected
}

// lateStoreWait returns how long a shard of the given size waits for a store that it does not need. A store that comes
// later and is ahead of the base needs a snapshot (R21), so the wait grows with the cost of that.
func (v *View) lateStoreWait(bytes uint64) time.Duration {
	return max(v.timing.Grace, min(time.Duration(bytes/lateStoreBytesPerSecond)*time.Second, maxLateStoreWait))
}
