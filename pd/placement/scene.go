package placement

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
)

// Scene is what a pass places on: the picture, the rules, and a ledger to which
// the pass adds what it decides.
type Scene struct {
	*cluster.Picture
	Rules Rules
	*Ledger
	// AnyDiskLow says that a connected store is low on disk.
	AnyDiskLow bool
	topology   topology
	// wanted is how many voters a shard should have on these stores.
	wanted int
}

// NewScene opens a scene. Its ledger knows nothing yet of operations in progress.
func NewScene(p *cluster.Picture, r Rules) *Scene {
	s := &Scene{Picture: p, Rules: r, Ledger: newLedger(p), topology: newTopology(p, r)}
	s.wanted = r.Wanted(s.topology.places(func(at int) bool { return p.Stores[at].MayHost() }, len(p.Stores)))
	s.AnyDiskLow = slices.ContainsFunc(p.Stores, func(s cluster.StoreInfo) bool { return s.DiskLow && s.Connected() })
	return s
}

// Wanted is how many voters each shard should have on the stores that there are.
func (s *Scene) Wanted() int { return s.wanted }

// Question asks which store should take a replica, or lead.
type Question struct {
	Shard *cluster.ShardInfo
	// Staying are the stores whose replicas stay. The new one is isolated from them.
	Staying []ident.StoreID
	// Urgent: it restores redundancy, or an administrator waits for it. Half of every limit is
	// reserved for urgent work.
	Urgent bool
}

// Admits reports whether a store passes all filters for a new replica.
func (s *Scene) Admits(q *Question, at int) bool {
	return s.passes(hosting, q, at)
}

// AdmitsLeader reports whether a store passes all filters for leading. It must have a replica
// of the shard.
func (s *Scene) AdmitsLeader(q *Question, at int) bool {
	return s.passes(leading, q, at)
}

func (s *Scene) passes(chain []filter, q *Question, at int) bool {
	for i := range chain {
		if chain[i].refuses(s, q, at) {
			return false
		}
	}
	return true
}

// Host chooses the store for a replica: of those that pass the filters the best isolated, then
// the least loaded. False if there is none.
func (s *Scene) Host(q *Question) (ident.StoreID, bool) {
	best, bestProximity, bestLoad := -1, 0.0, 0.0
	for at := range s.Stores {
		if !s.Admits(q, at) {
			continue
		}
		proximity := s.Proximity(at, q.Staying)
		if best >= 0 && proximity > bestProximity {
			continue
		}
		if load := s.Load(s.Picture, at); best < 0 || proximity < bestProximity || load < bestLoad {
			best, bestProximity, bestLoad = at, proximity, load
		}
	}
	if best < 0 {
		return 0, false
	}
	return s.Stores[best].ID, true
}

// Proximity is how near a store stands to others: zero if it shares no label with
// any of them.
func (s *Scene) Proximity(at int, others []ident.StoreID) float64 {
	return s.topology.proximity(at, others, s.Picture)
}

// Labelled reports whether any store has a placement label.
func (s *Scene) Labelled() bool { return s.topology.labelled }

// Leader chooses the candidate that passes the filters and leads the fewest shards. False if
// there is none.
func (s *Scene) Leader(q *Question, candidates []ident.StoreID) (ident.StoreID, bool) {
	best, bestShare := -1, 0.0
	for _, id := range candidates {
		at := s.Place(id)
		if at < 0 || !s.AdmitsLeader(q, at) {
			continue
		}
		if share := s.LeaderShare(at, 0); best < 0 || share < bestShare {
			best, bestShare = at, share
		}
	}
	if best < 0 {
		return 0, false
	}
	return s.Stores[best].ID, true
}

// LeaderShare is how many shards a store leads, or would with more, in
// proportion to its weight.
func (s *Scene) LeaderShare(at, more int) float64 {
	return share(float64(s.Accounts[at].Leaders+more), s.Stores[at].Weight)
}

// Verdict is the result of the filters for one candidate.
type Verdict struct {
	Store ident.StoreID
	// Filter refused it, because of Why. Both are empty if none did.
	Filter, Why string
}

// HostVerdicts returns every store's verdict for a new replica, admitted stores first.
func (s *Scene) HostVerdicts(q *Question) []Verdict {
	all := make([]Verdict, 0, len(s.Stores))
	for at := range s.Stores {
		all = append(all, s.verdict(hosting, q, at))
	}
	return sorted(all)
}

// LeaderVerdicts does so for leading, of the stores that have a replica.
func (s *Scene) LeaderVerdicts(q *Question) []Verdict {
	var all []Verdict
	for i := range q.Shard.Peers {
		if at := s.Place(q.Shard.Peers[i].Store()); at >= 0 {
			all = append(all, s.verdict(leading, q, at))
		}
	}
	return sorted(all)
}

func (s *Scene) verdict(chain []filter, q *Question, at int) Verdict {
	for i := range chain {
		if f := &chain[i]; f.refuses(s, q, at) {
			return Verdict{Store: s.Stores[at].ID, Filter: f.name, Why: f.why(s, q, at)}
		}
	}
	return Verdict{Store: s.Stores[at].ID}
}

func sorted(all []Verdict) []Verdict {
	refused := func(v Verdict) int { return min(1, len(v.Filter)) }
	slices.SortStableFunc(all, func(a, b Verdict) int { return cmp.Compare(refused(a), refused(b)) })
	return all
}

// limit is how much of a limit a question may use up.
func (q *Question) limit(n int) int {
	if q.Urgent {
		return n
	}
	return max(1, n/2)
}

// Clashes reports whether a store shares the isolation label with one of others.
func (s *Scene) Clashes(at int, others []ident.StoreID) bool {
	return s.topology.clash(at, others, s.Picture) != 0
}

// HostVerdict returns one store's verdict for a new replica.
func (s *Scene) HostVerdict(q *Question, at int) Verdict { return s.verdict(hosting, q, at) }

// HostRefusal names the filter that rejects a store, if any, without formatting a reason.
func (s *Scene) HostRefusal(q *Question, at int) string {
	for i := range hosting {
		if hosting[i].refuses(s, q, at) {
			return hosting[i].name
		}
	}
	return ""
}
