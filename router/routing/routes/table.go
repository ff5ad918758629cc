package routes

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/location"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// Table is an immutable snapshot of the routes.
type Table struct {
	Version *pdpb.RouteVersion
	// Learned is the time of the last update from the placement driver.
	Learned time.Time
	Cluster ident.ClusterID
	PDs     []string
	Routers []*pdpb.RouterReport
	// BackupID, if not zero, identifies the cluster in backups, so that a clone of a cluster cannot append to the
	// original's backup. The router does not use it, and only passes it on to tools in pdpb.DiscoverResponse.
	BackupID uint64
	// Domains names the labels that say where a store or router runs, the widest failure domain first.
	Domains []string

	cover     *partition.Table
	routes    []*Route // sorted by hash; cover.Find returns an index into this slice
	positions map[ident.ShardID]int
	addrs     map[ident.StoreID]string
	labels    map[ident.StoreID]map[string]string
}

// Route says where the requests for one shard go. It is immutable.
type Route struct {
	Shard ident.ShardID
	Range partition.Range
	Epoch *metapb.Epoch
	// Target holds the shard's ID and epoch, ready to be put into each request to the shard.
	Target *kvpb.Target
	// Stores lists the stores with a replica that may become leader, in the order of the shard's peers.
	Stores []ident.StoreID
	// Leader is zero if unknown.
	Leader ident.StoreID
	Term   uint64
	// Leaderless is set if requests have looked for a leader without success, and no leader has been found since.
	Leaderless bool
}

// Find returns the route of a key.
func (t *Table) Find(key []byte) *Route { return t.FindHash(partition.Of(key)) }

// FindHash returns the route of a hash.
func (t *Table) FindHash(h partition.Hash) *Route { return t.routes[t.cover.Find(h)] }

// Overlapping returns the routes whose hash ranges overlap r, in order. The caller must not change the slice.
func (t *Table) Overlapping(r partition.Range) []*Route {
	return t.routes[t.cover.Find(r.First) : t.cover.Find(r.Last)+1]
}

// Shard returns the route of a shard, nil if there is none.
func (t *Table) Shard(id ident.ShardID) *Route {
	i, found := t.positions[id]
	if !found {
		return nil
	}
	return t.routes[i]
}

// Routes lists all routes in the order of their ranges. The caller must not change the slice.
func (t *Table) Routes() []*Route { return t.routes }

// Addr is where a store listens, "" if that is not known.
func (t *Table) Addr(store ident.StoreID) string { return t.addrs[store] }

// Addrs returns the address of every known store. The caller must not change the map.
func (t *Table) Addrs() map[ident.StoreID]string { return t.addrs }

// Labels returns a store's labels, nil if the store is not known. The caller must not change the map.
func (t *Table) Labels(store ident.StoreID) map[string]string { return t.labels[store] }

// This method applies the placement driver's update u to the routes in t, and returns the result as a new table. t is
// nil for the first update.
func (t *Table) with(u *pdpb.RouteUpdate, now time.Time) (*Table, error) {
	next := &Table{Version: u.Version, Learned: now, Cluster: ident.ClusterID(u.Cluster), PDs: u.Pds, Routers: u.Routers, BackupID: u.BackupId}
	if t != nil && t.Cluster.Conflicts(next.Cluster) {
		return nil, fmt.Errorf("the routes belong to cluster %v, this router to cluster %v", next.Cluster, t.Cluster)
	}
	known := t
	if t != nil && t.precedesRebuild(u) {
		known = nil
	}
	routes, err := known.parse(u)
	if err != nil {
		return nil, err
	}
	if err := next.combine(known, routes); err != nil {
		return nil, err
	}
	next.addrs = map[ident.StoreID]string{}
	if t != nil {
		next.carryOver(t, u)
	}
	for _, s := range u.Stores {
		if s.State == metapb.StoreState_STORE_STATE_REMOVED {
			delete(next.addrs, ident.StoreID(s.Id)) // otherwise the router would dial the store forever
			continue
		}
		next.addrs[ident.StoreID(s.Id)] = s.Addr
	}
	next.setLocations(t, u)
	return next, nil
}

// setLocations gives a new table the stores' labels from an update, or else those of the old table, which may be nil.
func (t *Table) setLocations(old *Table, u *pdpb.RouteUpdate) {
	if old != nil && len(u.Stores) == 0 {
		t.labels, t.Domains = old.labels, old.Domains
		return
	}
	t.labels = make(map[ident.StoreID]map[string]string, len(u.Stores))
	if old != nil && !u.Full {
		maps.Copy(t.labels, old.labels)
	}
	for _, s := range u.Stores {
		t.labels[ident.StoreID(s.Id)] = location.OfStore(s)
	}
	t.Domains = u.FailureDomains
	if len(t.Domains) == 0 {
		t.Domains = location.DefaultDomains()
	}
}

// precedesRebuild reports whether the placement driver's records were rebuilt or imported between table t and update
// u. If so, the router must discard its cached routes (S19). The rebuilt records may be older than the cache, which
// would then reject the driver's updates forever.
//
// Version.Revision rises with each election of a driver, and a rebuild raises it by 2^32 (R51). So this function
// compares the upper 32 bits. Very rarely, an ordinary election changes those bits too. The router then merely has to
// learn of recent splits from the stores again.
func (t *Table) precedesRebuild(u *pdpb.RouteUpdate) bool {
	return u.Full && u.Version.GetRevision()/ident.DriverTermJump > t.Version.GetRevision()/ident.DriverTermJump
}

// carryOver copies from the old table the fields that the update leaves out.
func (t *Table) carryOver(old *Table, u *pdpb.RouteUpdate) {
	if t.Cluster == 0 {
		t.Cluster = old.Cluster
	}
	if len(t.PDs) == 0 {
		t.PDs = old.PDs
	}
	if len(t.Routers) == 0 {
		t.Routers = old.Routers
	}
	if !u.Full {
		maps.Copy(t.addrs, old.addrs)
	}
}

// parse validates the routes in an update from the placement driver, and converts them from protobuf messages to
// Route values. t is the current table, or nil if there is none.
func (t *Table) parse(u *pdpb.RouteUpdate) ([]*Route, error) {
	routes := make([]*Route, len(u.Routes))
	for i, r := range u.Routes {
		if r.Range == nil || r.Range.Last < r.Range.First || r.Epoch == nil || r.Shard == 0 {
			return nil, fmt.Errorf("the route of shard %d lacks its range or epoch", r.Shard)
		}
		var old *Route
		if t != nil {
			old = t.Shard(ident.ShardID(r.Shard))
		}
		routes[i] = newRoute(r, old)
		if !u.Full && old != nil && old.Range != routes[i].Range {
			return nil, fmt.Errorf("shard %d has the range %v, and the update gives it %v", r.Shard, old.Range, routes[i].Range)
		}
	}
	if !u.Full {
		return routes, nil
	}
	_, err := cover(routes) // A full update must cover all hashes by itself, without the cached routes.
	return routes, err
}

// combine gives a new table the routes of an old one, which may be nil, and the offered routes that are newer.
//
// Most updates only name new leaders or members. The tables then share their indexes, so that such an update does not
// sort and hash all shards.
func (t *Table) combine(old *Table, offered []*Route) error {
	if old == nil {
		return t.setRoutes(offered)
	}
	changesRanges := func(r *Route) bool { return old.Shard(r.Shard) == nil || old.Shard(r.Shard).Range != r.Range }
	if slices.ContainsFunc(offered, changesRanges) {
		return t.setRoutes(old.merge(offered))
	}
	t.cover, t.positions, t.routes = old.cover, old.positions, slices.Clone(old.routes)
	for _, r := range offered {
		if !old.Shard(r.Shard).supersedes(r) {
			t.routes[t.positions[r.Shard]] = r
		}
	}
	return nil
}

// setRoutes gives a new table its routes, which must cover every hash once.
func (t *Table) setRoutes(routes []*Route) (err error) {
	if t.cover, err = cover(routes); err != nil {
		return err
	}
	t.routes = make([]*Route, len(routes))
	t.positions = make(map[ident.ShardID]int, len(routes))
	for _, r := range routes {
		if _, twice := t.positions[r.Shard]; twice {
			return fmt.Errorf("shard %d has two ranges", r.Shard)
		}
		i := t.cover.Find(r.Range.First)
		t.routes[i] = r
		t.positions[r.Shard] = i
	}
	return nil
}

func newRoute(r *pdpb.Route, old *Route) *Route {
	next := &Route{
		Shard:  ident.ShardID(r.Shard),
		Range:  partition.Range{First: partition.Hash(r.Range.First), Last: partition.Hash(r.Range.Last)},
		Epoch:  r.Epoch,
		Target: &kvpb.Target{Shard: r.Shard, Epoch: r.Epoch},
		Leader: ident.PeerID(r.Leader).Store(),
		Term:   r.Term,
	}
	for _, p := range r.Peers {
		if p.Role != metapb.PeerRole_PEER_ROLE_LEARNER && !slices.Contains(next.Stores, ident.StoreID(p.Store)) {
			next.Stores = append(next.Stores, ident.StoreID(p.Store))
		}
	}
	// Keep the cached leader unless the placement driver's update is newer. A store may already have told the router
	// of a later election.
	if old != nil && !newer(next.Epoch.Generation, next.Term, next.Leader, old) {
		next.Leader, next.Term = old.Leader, old.Term
		next.Leaderless = old.Leaderless
		next.setGeneration(max(next.Epoch.Generation, old.Epoch.Generation))
	}
	return next
}

// newer reports whether the given generation, term and leader are more recent than those of a route. If generation
// and term are equal, a known leader counts as newer than an unknown one.
func newer(generation uint32, term uint64, leader ident.StoreID, than *Route) bool {
	switch {
	case generation != than.Epoch.Generation:
		return generation > than.Epoch.Generation
	case term != than.Term:
		return term > than.Term
	}
	return than.Leader == 0 && leader != 0
}

// Candidate returns the store to try after a number of failed attempts: the leader if known,
// then the replicas round robin. It returns zero if there is none.
func (r *Route) Candidate(failedAttempts int) ident.StoreID {
	if (failedAttempts == 0 && r.Leader != 0) || len(r.Stores) == 0 {
		return r.Leader
	}
	first := max(0, slices.Index(r.Stores, r.Leader))
	return r.Stores[(first+failedAttempts)%len(r.Stores)]
}

// SameLeader reports whether the given route names the same shard, generation, term and leader as r. The argument may
// be nil.
func (r *Route) SameLeader(other *Route) bool {
	return other != nil && r.Shard == other.Shard && r.Leader == other.Leader && r.Term == other.Term &&
		r.Epoch.Generation == other.Epoch.Generation
}

func (r *Route) setGeneration(generation uint32) {
	if generation == r.Epoch.Generation {
		return
	}
	r.Epoch = &metapb.Epoch{Generation: generation, Version: r.Epoch.Version}
	r.Target = &kvpb.Target{Shard: uint64(r.Shard), Epoch: r.Epoch}
}

func cover(routes []*Route) (*partition.Table, error) {
	pieces := make([]partition.Piece, 0, len(routes))
	for _, r := range routes {
		pieces = append(pieces, partition.Piece{Shard: r.Shard, Range: r.Range})
	}
	if len(pieces) == 0 {
		return nil, fmt.Errorf("no shards yet: the placement driver creates them once enough stores have registered")
	}
	return partition.NewTable(pieces)
}

// replacing returns a copy of the table in which r replaces the route of its shard.
func (t *Table) replacing(r *Route) *Table {
	next := *t
	next.routes = slices.Clone(t.routes)
	next.routes[t.positions[r.Shard]] = r
	return &next
}
