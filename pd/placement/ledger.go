package placement

import (
	"math"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
)

// Account is a store's load once all running operations are done.
type Account struct {
	Replicas, Leaders int
	Bytes             float64
	// FromIsolations counts the replicas for which [Ledger.FromIsolation] holds.
	FromIsolations int
	// Heat is the traffic of the shards that the store leads, in request units per second.
	Heat float64
	// Incoming and Outgoing count the snapshots to and from the store. The field IncomingBytes is the data that the
	// store has yet to receive. The field Transfers counts the leader transfers to or from the store.
	Incoming, Outgoing int
	IncomingBytes      float64
	Transfers          int
	// Unsent is how much of the outgoing snapshots is left, in snapshots.
	Unsent float64
	// LeavingBytes is the size of the replicas that running operations take off the store.
	LeavingBytes float64
	// Splits counts the shards that the store is splitting.
	Splits int
	// Misses counts how many attempts in a row to move a replica or a leader to the store have timed out. Shunned is
	// set while the schedulers avoid the store for that reason.
	Misses  int
	Shunned bool
}

// Ledger holds the expected load of each store, in the order of Survey.Stores.
type Ledger struct {
	Accounts []Account
	// Operations counts the operations that are running or planned.
	Operations int
	// unit is the fixed cost of a replica, in bytes. It equals the mean size of a replica, but is at least
	// emptyBytes.
	//
	// A store's load is its data size plus one unit per replica. If size and replica count were balanced separately,
	// replicas could move back and forth for ever.
	unit    float64
	weights []cluster.Weights
	// afterNarrow has the hash that follows each shard that is too narrow to split.
	afterNarrow map[uint64]bool
}

// emptyBytes is roughly the space that RocksDB needs for an almost empty replica. Sizes below this are too imprecise
// to use for balancing.
const emptyBytes = 8 << 20

func newLedger(survey *cluster.Survey) *Ledger {
	l := &Ledger{Accounts: make([]Account, len(survey.Stores)), weights: survey.WeightScale.Weigh(survey.Stores), afterNarrow: map[uint64]bool{}}
	for i := range survey.Shards {
		if r := survey.Shards[i].Split.Range; cluster.TooNarrow(r) {
			l.afterNarrow[uint64(r.Last)+1] = true
		}
	}
	total, replicas := 0.0, 0
	for i := range survey.Shards {
		sh := &survey.Shards[i]
		var buffer [8]ident.StoreID
		stores := storesOf(sh, buffer[:0])
		total += float64(sh.Bytes) * float64(len(stores))
		replicas += len(stores)
		for _, id := range stores {
			l.PutReplica(survey, id, sh, 1)
		}
		leader := sh.Leader.Store()
		if len(sh.Peers) == 0 && len(stores) > 0 {
			leader = stores[0] // the first member of a new shard campaigns first
		}
		if at := survey.Place(leader); leader != 0 && at >= 0 {
			l.Accounts[at].Leaders++
			l.Accounts[at].Heat += sh.Heat
		}
		if sh.Split.Running {
			l.PutSplit(survey, sh)
		}
	}
	l.unit = max(emptyBytes, total/float64(max(1, replicas)))
	return l
}

// storesOf appends the stores of a shard's members to the buffer. Until a new shard has reported its members, the
// stores of its record stand for them. Otherwise those stores would look empty, and attract other replicas.
func storesOf(sh *cluster.ShardInfo, buffer []ident.StoreID) []ident.StoreID {
	if len(sh.Peers) == 0 {
		return append(buffer, sh.Hosts...)
	}
	for i := range sh.Peers {
		buffer = append(buffer, sh.Peers[i].Store())
	}
	return buffer
}

// Burden returns the load that one replica of a shard adds to a store: the shard's size plus a fixed cost per
// replica.
func (l *Ledger) Burden(sh *cluster.ShardInfo) float64 { return float64(sh.Bytes) + l.unit }

// Load returns the figure that balancing evens out between stores. It is the store's bytes plus a fixed cost per
// replica, divided by [Ledger.ReplicaWeight]. A store of weight zero counts as full while it has replicas.
func (l *Ledger) Load(at int) float64 { return share(l.burden(at), l.ReplicaWeight(at)) }

// ReplicaWeight returns a store's relative share of the replicas.
func (l *Ledger) ReplicaWeight(at int) float64 { return l.weights[at].Replicas }

// LeaderWeight returns a store's relative share of the leaders.
func (l *Ledger) LeaderWeight(at int) float64 { return l.weights[at].Leaders }

func share(what, weight float64) float64 {
	if weight <= 0 {
		return math.Inf(1)
	}
	return what / weight
}

func (l *Ledger) burden(at int) float64 {
	a := &l.Accounts[at]
	return a.Bytes + float64(a.Replicas)*l.unit
}

// PutReplica adds a replica to a store's load if n is 1, and subtracts it if n is -1.
func (l *Ledger) PutReplica(survey *cluster.Survey, on ident.StoreID, sh *cluster.ShardInfo, n int) {
	if at := survey.Place(on); at >= 0 {
		l.Accounts[at].Replicas += n
		l.Accounts[at].Bytes += float64(n) * float64(sh.Bytes)
		if n < 0 {
			l.Accounts[at].LeavingBytes += float64(sh.Bytes)
		}
		if l.FromIsolation(sh) {
			l.Accounts[at].FromIsolations += n
		}
	}
}

// FromIsolation reports whether the shard is one that an isolation has added (R94). An isolation turns one shard into
// three: the hashes below the namespace, a range too narrow to split, and the hashes above. The first stands for the
// former shard. Automatic splits do not count the other two, so tenants cannot use up their limits.
func (l *Ledger) FromIsolation(sh *cluster.ShardInfo) bool {
	return cluster.TooNarrow(sh.Split.Range) || l.afterNarrow[uint64(sh.Split.Range.First)]
}

// PutLeader adds a leader to a store's load if n is 1, and subtracts it if n is -1. Either way it counts one leader
// transfer.
func (l *Ledger) PutLeader(survey *cluster.Survey, on ident.StoreID, sh *cluster.ShardInfo, n int) {
	if at := survey.Place(on); at >= 0 {
		l.Accounts[at].Leaders += n
		l.Accounts[at].Heat += float64(n) * sh.Heat
		l.Accounts[at].Transfers++
	}
}

// PutState records that one store will send a shard's state to another, as a snapshot. The snapshot counts towards
// the expected load of both stores.
func (l *Ledger) PutState(survey *cluster.Survey, from, to ident.StoreID, sh *cluster.ShardInfo) {
	if at := survey.Place(from); at >= 0 {
		l.Accounts[at].Outgoing++
		l.Accounts[at].Unsent++
		if p := sh.Peer(to); p != nil && p.TotalBytes > 0 {
			l.Accounts[at].Unsent -= min(1, float64(p.ReceivedBytes)/float64(p.TotalBytes))
		}
	}
	if at := survey.Place(to); at >= 0 {
		l.Accounts[at].Incoming++
		l.Accounts[at].IncomingBytes += float64(sh.Bytes)
	}
}

// LeastBurden returns the smallest load that a replica can add to a store, which is that of an empty replica.
func (l *Ledger) LeastBurden() float64 { return l.unit }
