package placement

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
)

// PlanContext holds the input of one scheduling pass: a survey, the rules, and a ledger of each store's
// load. The pass adds the effects of its decisions to the ledger.
type PlanContext struct {
	*cluster.Survey
	Rules Rules
	*Ledger
	// AnyDiskLow says that a connected store is low on disk.
	AnyDiskLow bool
	// anyRoom says that [PlanContext.HasRoom] holds for a store that may get replicas.
	anyRoom  bool
	topology topology
	partners partnerTable
	wanted   int
	// candidates is a buffer for [PlanContext.Host].
	candidates []int
}

// NewPlanContext returns the context for one run of the schedulers. The load of each store comes from the survey
// alone. The caller must add the effects of running operations.
func NewPlanContext(survey *cluster.Survey, r Rules) *PlanContext {
	pc := &PlanContext{Survey: survey, Rules: r, Ledger: newLedger(survey), topology: newTopology(survey, r)}
	pc.wanted = r.Wanted(pc.topology.places(func(at int) bool { return survey.Stores[at].MayHost() }, len(survey.Stores)))
	pc.AnyDiskLow = slices.ContainsFunc(survey.Stores, func(s cluster.StoreInfo) bool { return s.DiskLow && s.Connected() })
	for at := range survey.Stores {
		pc.anyRoom = pc.anyRoom || (survey.Stores[at].Connected() && survey.Stores[at].MayHost() && pc.HasRoom(at, 0))
	}
	return pc
}

// Wanted returns how many voters each shard should have, given the stores that are available.
func (pc *PlanContext) Wanted() int { return pc.wanted }

// Question is the input for choosing a store, either for a shard's new replica or for its leader.
type Question struct {
	Shard *cluster.ShardInfo
	// Staying are the stores whose replicas stay. The new replica should share as few failure domains with them as
	// possible.
	Staying []ident.StoreID
	// Urgent is set if the change restores redundancy, or an administrator waits for it. Changes that are not urgent
	// may use only half of each limit on concurrent snapshots and leader transfers.
	Urgent bool
	// LastResort admits a leader on a store whose weight for leaders is 0.
	LastResort bool
	// First is the index, modulo their number, from which stores are tried. It decides only among equally good ones.
	First int
}

// Admits reports whether the store at the given index may take a new replica of the shard.
func (pc *PlanContext) Admits(q *Question, at int) bool {
	return pc.passes(hosting, q, at)
}

// AdmitsLeader reports whether the store at the given index may become the shard's leader. The store must have a
// replica of that shard.
func (pc *PlanContext) AdmitsLeader(q *Question, at int) bool {
	return pc.passes(leading, q, at)
}

func (pc *PlanContext) passes(chain []check, q *Question, at int) bool {
	for i := range chain {
		if chain[i].refusal(pc, q, at) != "" {
			return false
		}
	}
	return true
}

// Host chooses the store for a new replica, and returns false if there is none at present. It prefers the store that is
// best isolated from the other replicas, then the least loaded, and then the one with the least [PlanContext.Overlap].
// Loads count as equal within half of the replica's own load, which is too little to cause another move.
func (pc *PlanContext) Host(q *Question) (ident.StoreID, bool) {
	candidates := pc.bestIsolated(q)
	if len(candidates) == 0 {
		return 0, false
	}
	best := slices.MinFunc(candidates, func(a, b int) int { return cmp.Compare(pc.Load(a), pc.Load(b)) })
	least, bestOverlap := pc.Load(best), pc.Overlap(q, best)
	for _, at := range candidates {
		if pc.Load(at)-least >= pc.Burden(q.Shard)/2/pc.ReplicaWeight(at) {
			continue
		}
		if overlap := pc.Overlap(q, at); overlap < bestOverlap || (overlap == bestOverlap && pc.Load(at) < pc.Load(best)) {
			best, bestOverlap = at, overlap
		}
	}
	return pc.Stores[best].ID, true
}

// bestIsolated returns those of the admitted stores that share the fewest failure domains with the staying ones. It
// returns none while a better store is only busy with other snapshots, because the replica would have to move again.
func (pc *PlanContext) bestIsolated(q *Question) []int {
	best, least := pc.candidates[:0], math.Inf(1)
	for n := range pc.Stores {
		at := (q.First + n) % len(pc.Stores)
		proximity := pc.Proximity(at, q.Staying)
		if proximity > least {
			continue
		}
		refusal := pc.HostRefusal(q, at)
		if refusal != "" && (refusal != incomingFilter.name || pc.Clashes(at, q.Staying)) {
			continue
		}
		if proximity < least {
			best, least = best[:0], proximity
		}
		if refusal == "" {
			best = append(best, at)
		}
	}
	pc.candidates = best
	return best
}

// Proximity scores how many failure domains the store at the given index shares with the other given stores. It is
// zero if they share none.
func (pc *PlanContext) Proximity(at int, others []ident.StoreID) float64 {
	return pc.topology.proximity(at, others, pc.Survey)
}

// Labelled reports whether any store has a label that names a failure domain.
func (pc *PlanContext) Labelled() bool { return pc.topology.labelled }

// Leader chooses a shard's next leader among the candidate stores that may lead. It takes the store that leads the
// fewest shards, relative to its weight for leaders. It returns false if no candidate may lead.
func (pc *PlanContext) Leader(q *Question, candidates []ident.StoreID) (ident.StoreID, bool) {
	best, bestShare := -1, 0.0
	for _, id := range candidates {
		at := pc.Place(id)
		if at < 0 || !pc.AdmitsLeader(q, at) {
			continue
		}
		if share := pc.LeaderShare(at, 0); best < 0 || share < bestShare {
			best, bestShare = at, share
		}
	}
	if best < 0 {
		return 0, false
	}
	return pc.Stores[best].ID, true
}

// Rescuer is like [PlanContext.Leader] for a shard whose leader is unfit. If only stores whose weight for leaders is 0
// are fit, it chooses one of those, because that weight must not cost availability.
func (pc *PlanContext) Rescuer(sh *cluster.ShardInfo, candidates []ident.StoreID) (ident.StoreID, bool) {
	q := &Question{Shard: sh, Urgent: true}
	if id, ok := pc.Leader(q, candidates); ok {
		return id, true
	}
	id, ok := pc.Leader(&Question{Shard: sh, Urgent: true, LastResort: true}, candidates)
	onlyBusy := func(v Verdict) bool { return v.Filter == transfersFilter.name }
	if !ok || slices.ContainsFunc(pc.LeaderVerdicts(q), onlyBusy) {
		return 0, false
	}
	return id, true
}

// LeaderShare returns the number of shards that the store at the given index leads, divided by its weight for
// leaders. Pass 1 or -1 as "more" to get the result after the store has gained or lost a leader.
func (pc *PlanContext) LeaderShare(at, more int) float64 {
	return share(float64(pc.Accounts[at].Leaders+more), pc.LeaderWeight(at))
}

// Verdict says whether a store may take a replica or the leadership of a shard, and if not, why.
type Verdict struct {
	Store ident.StoreID
	// Filter names the filter that refused the store, and the field Why gives the reason. Both are empty if the store
	// was accepted.
	Filter, Why string
}

// HostVerdicts says for every store whether it may take a new replica of the shard, and if not, why. The accepted
// stores come first.
func (pc *PlanContext) HostVerdicts(q *Question) []Verdict {
	all := make([]Verdict, 0, len(pc.Stores))
	for at := range pc.Stores {
		all = append(all, pc.verdict(hosting, q, at))
	}
	return sorted(all)
}

// LeaderVerdicts says for each store with a replica of the shard whether it may become the leader, and if not, why.
func (pc *PlanContext) LeaderVerdicts(q *Question) []Verdict {
	var all []Verdict
	for i := range q.Shard.Peers {
		if at := pc.Place(q.Shard.Peers[i].Store()); at >= 0 {
			all = append(all, pc.verdict(leading, q, at))
		}
	}
	return sorted(all)
}

func (pc *PlanContext) verdict(chain []check, q *Question, at int) Verdict {
	for i := range chain {
		if name := chain[i].refusal(pc, q, at); name != "" {
			return Verdict{Store: pc.Stores[at].ID, Filter: name, Why: chain[i].explain(pc, q, at)}
		}
	}
	return Verdict{Store: pc.Stores[at].ID}
}

func sorted(all []Verdict) []Verdict {
	refused := func(v Verdict) int { return min(1, len(v.Filter)) }
	slices.SortStableFunc(all, func(a, b Verdict) int { return cmp.Compare(refused(a), refused(b)) })
	return all
}

// Refusals formats the reasons why stores were rejected as targets, such as "stores 1, 2: it has a replica of the
// shard".
func Refusals(verdicts []Verdict) string {
	const most = 8 // Show at most this many reasons, and this many stores for each reason.
	var reasons []string
	stores := map[string][]string{}
	for _, v := range verdicts {
		why := cmp.Or(v.Why, "it has no voter of the shard")
		if stores[why] == nil {
			reasons = append(reasons, why)
		}
		stores[why] = append(stores[why], fmt.Sprint(v.Store))
	}
	abridge := func(list []string, separator string) string {
		if len(list) <= most {
			return strings.Join(list, separator)
		}
		return fmt.Sprintf("%s and %d more", strings.Join(list[:most], separator), len(list)-most)
	}
	for i, why := range reasons {
		noun := "store"
		if len(stores[why]) > 1 {
			noun = "stores"
		}
		reasons[i] = fmt.Sprintf("%s %s: %s", noun, abridge(stores[why], ", "), why)
	}
	return cmp.Or(abridge(reasons, "; "), "it has no other replica")
}

// limit scales n, a limit on concurrent snapshots or leader transfers. It returns n if q is urgent. Otherwise it
// returns half, to leave room for urgent work.
func (q *Question) limit(n int) int {
	if q.Urgent {
		return n
	}
	return max(1, n/2)
}

// Clashes reports whether a replica on the store with the given index would violate Rules.Isolation. For example, if
// that rule is "zone", the result is true if one of the other stores is in the same zone.
func (pc *PlanContext) Clashes(at int, others []ident.StoreID) bool {
	return pc.topology.clash(at, others, pc.Survey) != 0
}

// HostVerdict says whether the store at the given index may take a new replica of the shard, and if not, why.
func (pc *PlanContext) HostVerdict(q *Question, at int) Verdict { return pc.verdict(hosting, q, at) }

// HostRefusal returns the name of the check that keeps a store from taking a new replica, or "". It is cheaper than
// HostVerdict, because it formats no explanation.
func (pc *PlanContext) HostRefusal(q *Question, at int) string {
	for i := range hosting {
		if name := hosting[i].refusal(pc, q, at); name != "" {
			return name
		}
	}
	return ""
}
