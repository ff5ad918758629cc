package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// EarlyExpiryFacts describes one fault in which wrong clocks may have ended TTLs early (R87).
type EarlyExpiryFacts struct {
	Shards int
	// Right is the last time before the fault that any of the shards has seen. It is zero if that is unknown.
	Right time.Time
}

// EarlyExpiries lists the faults that leaders have noticed within LossShown, oldest first. Each shard knows only that
// its fault lies between two times. Those that began before the first was noticed are one fault.
func (in Inspector) EarlyExpiries() (all []EarlyExpiryFacts) {
	type reported struct {
		*pdpb.EarlyExpiry
		shard *shard
	}
	var recent []reported
	for _, sh := range in.view.sortedShards() {
		for _, e := range in.view.leaderReport(sh).GetEarlyExpiries() {
			if in.Age(int64(e.NoticedMs)) <= LossShown {
				recent = append(recent, reported{e, sh})
			}
		}
	}
	for len(recent) > 0 {
		first := slices.MinFunc(recent, func(a, b reported) int { return cmp.Compare(a.NoticedMs, b.NoticedMs) })
		shards, rightMs := map[*shard]bool{}, uint64(0)
		var later []reported
		for _, e := range recent {
			if e != first && e.RightMs > first.NoticedMs {
				later = append(later, e)
				continue
			}
			shards[e.shard], rightMs = true, max(rightMs, e.RightMs)
		}
		f := EarlyExpiryFacts{Shards: len(shards)}
		if rightMs != 0 {
			f.Right = time.UnixMilli(int64(rightMs))
		}
		all, recent = append(all, f), later
	}
	return all
}
