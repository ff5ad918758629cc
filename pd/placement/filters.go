package placement

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
)

// check is a test that can reject a candidate store. A separate method, explain, formats the reason for a rejection,
// because normal scheduling does not need that text.
type check interface {
	// refusal returns the name of the filter that rejects the store at the given index, or "" if the store passes.
	refusal(pc *PlanContext, q *Question, at int) string
	explain(pc *PlanContext, q *Question, at int) string
}

// filter is a test that a store must pass, for example to get a new replica. "refuses" reports whether the store
// fails the test, and "why" gives the reason in words.
type filter struct {
	name    string
	refuses func(pc *PlanContext, q *Question, at int) bool
	why     func(pc *PlanContext, q *Question, at int) string
}

func (f filter) refusal(pc *PlanContext, q *Question, at int) string {
	if f.refuses(pc, q, at) {
		return f.name
	}
	return ""
}

func (f filter) explain(pc *PlanContext, q *Question, at int) string { return f.why(pc, q, at) }

// hosting lists the filters that a store must pass to get a new replica. Cheap filters, and those with the most
// helpful messages, come first.
var hosting = []check{stateFilter, holdsFilter, linkFilter, fitToHost, reachFilter, weightFilter, replicasFilter, diskFilter, incomingFilter, isolationFilter}

// leading lists the filters that a store must pass to be given a leadership.
var leading = []check{stateFilter, linkFilter, voterFilter, fitToLead, reachFilter, lowDiskFilter, weightFilter, leaderWeightFilter, transfersFilter}

var stateFilter = filter{
	"state",
	func(pc *PlanContext, _ *Question, at int) bool {
		store := &pc.Stores[at]
		return store.State != metapb.StoreState_STORE_STATE_UP || store.Draining || store.Absent
	},
	func(pc *PlanContext, _ *Question, at int) string {
		switch store := &pc.Stores[at]; {
		case store.Draining && store.Connected():
			return "it is being drained"
		case store.Absent && store.Connected():
			return "its stream to the placement driver has ended: it may be stopping"
		default:
			return "it is " + strings.ToLower(strings.TrimPrefix(store.State.String(), "STORE_STATE_"))
		}
	},
}

var holdsFilter = filter{
	"holds",
	func(pc *PlanContext, q *Question, at int) bool {
		id := pc.Stores[at].ID
		if q.Shard.Peer(id) != nil || slices.Contains(q.Staying, id) {
			return true
		}
		return slices.Contains(q.Shard.Hosts, id) && !q.Shard.MayReturn(id)
	},
	func(pc *PlanContext, q *Question, at int) string {
		if q.Shard.Peer(pc.Stores[at].ID) != nil {
			return "it has a replica of the shard"
		}
		if slices.Contains(q.Staying, pc.Stores[at].ID) {
			return "it is about to get a replica of the shard"
		}
		if i := slices.IndexFunc(q.Shard.Peers, func(p cluster.PeerInfo) bool { return p.Stalled }); i >= 0 {
			return fmt.Sprintf("it is still removing a former replica of the shard, and waits for the stalled replica on store %v", q.Shard.Peers[i].Store())
		}
		return "it is still removing a former replica of the shard"
	},
}

// fitFilter refuses a store that is unfit for a task, such as hosting a replica or leading a shard (R72). Its two
// fields name the task to check. The field "urgent" applies if Question.Urgent is set, and the field "usual" applies
// otherwise.
type fitFilter struct{ usual, urgent fitness.Purpose }

var (
	fitToLead  = fitFilter{fitness.Lead, fitness.LeadUrgently}
	fitToHost  = fitFilter{fitness.Host, fitness.Host}
	fitToSplit = fitFilter{fitness.Split, fitness.Split}
)

func (f fitFilter) purpose(q *Question) fitness.Purpose {
	if q.Urgent {
		return f.urgent
	}
	return f.usual
}

func (f fitFilter) refusal(pc *PlanContext, q *Question, at int) string {
	if c := pc.Stores[at].Conditions; c != 0 {
		return c.Obstacle(f.purpose(q)).Reason().Filter
	}
	return ""
}

func (f fitFilter) explain(pc *PlanContext, q *Question, at int) string {
	return "it " + pc.Stores[at].Conditions.Obstacle(f.purpose(q)).String()
}

var reachFilter = filter{
	"reach",
	func(pc *PlanContext, _ *Question, at int) bool { return pc.Accounts[at].Shunned },
	func(pc *PlanContext, _ *Question, at int) string {
		return fmt.Sprintf("transfers to it timed out %s in a row: can the other stores reach it? It is tried again in some minutes",
			plural.Of(pc.Accounts[at].Misses, "time"))
	},
}

var linkFilter = filter{
	"link",
	func(pc *PlanContext, q *Question, at int) bool {
		_, broken := pc.brokenLink(q, at)
		return broken
	},
	func(pc *PlanContext, q *Question, at int) string {
		link, _ := pc.brokenLink(q, at)
		return link.String()
	},
}

// brokenLink returns a broken network connection between the store at the given index and any live voter of the
// shard. It returns false if there is none.
func (pc *PlanContext) brokenLink(q *Question, at int) (cluster.Link, bool) {
	if len(pc.BrokenLinks) == 0 {
		return cluster.Link{}, false // Return early in the usual case, to avoid allocating the list of voters.
	}
	return pc.BrokenLinks.Between(pc.Stores[at].ID, q.Shard.LiveVoters()...)
}

var lowDiskFilter = filter{
	"disk",
	func(pc *PlanContext, q *Question, at int) bool {
		return pc.Stores[at].DiskLow != pc.OutOfSpace(q.Shard)
	},
	func(pc *PlanContext, _ *Question, at int) string {
		if pc.Stores[at].DiskLow {
			return "its disk is almost full"
		}
		return "it would accept writes that fill the disks of stores that the shard needs for a majority"
	},
}

// OutOfSpace reports whether a shard's majority depends on voters that are low on disk space.
//
// One of those voters should then lead, because it will refuse new data. A leader with free space would accept writes
// until the full disks stopped its followers. The shard would then lose its majority, and reads would fail too.
func (pc *PlanContext) OutOfSpace(sh *cluster.ShardInfo) bool {
	if !pc.AnyDiskLow {
		return false
	}
	low := 0
	for i := range sh.Peers {
		p := &sh.Peers[i]
		if p.Votes() && p.Live && pc.Store(p.Store()).DiskLow {
			low++
		}
	}
	voters, live := sh.Voters()
	return low > 0 && 2*(live-low) <= voters
}

var weightFilter = filter{
	"weight",
	func(pc *PlanContext, _ *Question, at int) bool { return pc.Stores[at].Weight <= 0 },
	func(*PlanContext, *Question, int) string { return "its weight is 0" },
}

var leaderWeightFilter = filter{
	"weight",
	func(pc *PlanContext, q *Question, at int) bool {
		return pc.Stores[at].KeptFromLeading() && !q.LastResort
	},
	func(pc *PlanContext, _ *Question, at int) string {
		store := &pc.Stores[at]
		return fmt.Sprintf("its weight for leaders is 0 %s (miructl store weight %v --leaders auto)", store.LeaderWeight.Lasts(), store.ID)
	},
}

var replicasFilter = filter{
	"replicas",
	func(pc *PlanContext, _ *Question, at int) bool {
		has, own := pc.replicas(at)
		return has >= pc.Rules.StoreReplicas || (own > 0 && has >= own)
	},
	func(pc *PlanContext, _ *Question, at int) string {
		has, own := pc.replicas(at)
		if own > 0 && own < pc.Rules.StoreReplicas {
			return fmt.Sprintf("it has %s and takes at most %d (miruvor-kvnode --max-replicas)", plural.Of(has, "replica"), own)
		}
		return fmt.Sprintf("it has %s, and placement.store-replicas is %d", plural.Of(has, "replica"), pc.Rules.StoreReplicas)
	},
}

// replicas returns how many replicas a store has, including incoming ones. It also returns the store's own limit on
// that number, or zero if the store has reported no limit.
func (pc *PlanContext) replicas(at int) (has, own int) {
	return max(pc.Stores[at].Replicas, pc.Accounts[at].Replicas), pc.Stores[at].MaxReplicas
}

var diskFilter = filter{
	"disk",
	func(pc *PlanContext, q *Question, at int) bool {
		return pc.Stores[at].CapacityBytes > 0 && pc.diskUse(q, at) > pc.Rules.DiskStop
	},
	func(pc *PlanContext, q *Question, at int) string {
		return fmt.Sprintf("its disk of %s would be %.0f %% full, the stop is at %.0f %%",
			humanize.IBytes(pc.Stores[at].CapacityBytes), 100*pc.diskUse(q, at), 100*pc.Rules.DiskStop)
	},
}

var incomingFilter = filter{
	"limit",
	func(pc *PlanContext, q *Question, at int) bool {
		return pc.Accounts[at].Incoming >= q.limit(pc.Rules.StoreIncoming)
	},
	func(pc *PlanContext, q *Question, at int) string {
		return fmt.Sprintf("it is receiving %s, at most %d for this purpose", plural.Of(pc.Accounts[at].Incoming, "snapshot"), q.limit(pc.Rules.StoreIncoming))
	},
}

var isolationFilter = filter{
	"isolation",
	func(pc *PlanContext, q *Question, at int) bool {
		return pc.topology.clash(at, q.Staying, pc.Survey) != 0
	},
	func(pc *PlanContext, q *Question, at int) string {
		other := pc.topology.clash(at, q.Staying, pc.Survey)
		value := pc.Stores[at].Labels[pc.Rules.Isolation]
		if value == "" {
			return fmt.Sprintf("neither it nor store %v, which has a replica, has a label %s, and none may be shared", other, pc.Rules.Isolation)
		}
		return fmt.Sprintf("it shares %s=%s with store %v, which has a replica", pc.Rules.Isolation, value, other)
	},
}

var voterFilter = filter{
	"voter",
	func(pc *PlanContext, q *Question, at int) bool {
		p := q.Shard.Peer(pc.Stores[at].ID)
		return p == nil || !p.Votes() || !p.Live || !p.CaughtUp || p.ID == q.Shard.Leader
	},
	func(pc *PlanContext, q *Question, at int) string {
		switch p := q.Shard.Peer(pc.Stores[at].ID); {
		case p == nil || !p.Votes():
			return "it has no voter of the shard"
		case p.ID == q.Shard.Leader:
			return "it leads the shard"
		case !p.Live:
			return "its replica is not running"
		default:
			return "its replica has not caught up with the leader"
		}
	},
}

var transfersFilter = filter{
	"limit",
	func(pc *PlanContext, q *Question, at int) bool {
		return pc.Accounts[at].Transfers >= q.limit(pc.Rules.StoreTransfers)
	},
	func(pc *PlanContext, q *Question, at int) string {
		return fmt.Sprintf("it takes part in %s, at most %d for this purpose",
			plural.Of(pc.Accounts[at].Transfers, "leader transfer"), q.limit(pc.Rules.StoreTransfers))
	},
}
