package cluster

import (
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// maxSpreadRisks bounds each list of calls that a spreading would affect.
const maxSpreadRisks = 16

// addSpreadReport adds what one router, reportMsAgo ago, has reported about the spreading of a namespace (G12, G13).
func addSpreadReport(sum, u *pdpb.NamespaceUsage, spreading *pdpb.Spreading, reportMsAgo uint64) {
	sum.SpreadRuns = sum.SpreadRuns || u.SpreadRuns
	sum.FullKeyClients = withClients(sum.FullKeyClients, u.FullKeyClients)
	if p := u.SpreadProgress; describes(p, spreading) && p.ElapsedMs >= sum.SpreadProgress.GetElapsedMs() {
		sum.SpreadProgress = p
	}
	for _, e := range u.SpreadExcesses {
		first := &pdpb.LimitExcess{Command: e.Command, Limit: e.Limit, Allowed: e.Allowed, LastMsAgo: math.MaxUint64}
		all := findOrAdd(&sum.SpreadExcesses, first, func(o *pdpb.LimitExcess) bool { return o.Command == e.Command && o.Limit == e.Limit })
		all.Count, all.Largest, all.LastMsAgo = all.Count+e.Count, max(all.Largest, e.Largest), min(all.LastMsAgo, e.LastMsAgo+reportMsAgo)
	}
	for _, use := range u.SpreadRangeUses {
		first := &pdpb.RangeUse{Kind: use.Kind, LastMsAgo: math.MaxUint64}
		all := findOrAdd(&sum.SpreadRangeUses, first, func(o *pdpb.RangeUse) bool { return o.Kind == use.Kind })
		all.Count, all.LastMsAgo = all.Count+use.Count, min(all.LastMsAgo, use.LastMsAgo+reportMsAgo)
	}
}

// describes reports whether some progress is of the present run and stage. Either argument may be nil.
func describes(p *metapb.SpreadProgress, s *pdpb.Spreading) bool {
	return p != nil && s != nil && p.Attempt == s.Attempt && p.Cleaning == (s.Stage == access.Cleaning)
}

// findOrAdd returns the matching entry of a list, or else "first", which it adds unless the list is full.
func findOrAdd[T any](list *[]T, first T, matches func(T) bool) T {
	if i := slices.IndexFunc(*list, matches); i >= 0 {
		return (*list)[i]
	}
	if len(*list) < maxSpreadRisks {
		*list = append(*list, first)
	}
	return first
}

// withClients merges two lists of clients, and keeps as many as a message can name.
func withClients(known, more []string) []string {
	const most = 8
	all := append(known, more...)
	slices.Sort(all)
	all = slices.Compact(all)
	return all[:min(len(all), most)]
}
