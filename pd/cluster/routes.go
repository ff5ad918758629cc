package cluster

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Routes returns the routes that have changed since the given version, or nil if nothing has changed. It returns the
// whole table if that version predates a split, or the election of the current leading driver.
func (v *View) Routes(from *pdpb.RouteVersion, now time.Time) *pdpb.RouteUpdate {
	full := from.GetRevision() != v.revision || from.GetCounter() > v.changes || from.GetCounter() < v.rangesChanged
	seen := from.GetCounter()
	if !full && seen == v.changes {
		return nil
	}
	update := &pdpb.RouteUpdate{
		Version: v.RouteVersion(),
		Full:    full,
		Cluster: uint64(v.cluster),
	}
	if full {
		for _, sh := range v.sortedShards() {
			update.Routes = append(update.Routes, sh.route)
		}
	} else {
		update.Routes = v.routesChangedAfter(seen)
	}
	slices.SortFunc(update.Routes, func(a, b *pdpb.Route) int { return cmp.Compare(a.Range.First, b.Range.First) })
	if full || v.directoryChanged > seen {
		for _, s := range v.sortedStores() {
			update.Stores = append(update.Stores, v.shown(s, now))
		}
		update.Pds, update.Routers = v.pds, v.Routers()
		update.FailureDomains = v.domains
	}
	return update
}

// routesChangedAfter visits only the shards whose routes have changed, because every router asks after each change.
func (v *View) routesChangedAfter(seen uint64) (routes []*pdpb.Route) {
	for _, sh := range slices.Backward(v.byChange) {
		if sh.changed <= seen {
			break
		}
		if sh.record.Serves() {
			routes = append(routes, sh.route)
		}
	}
	return routes
}

// RouteVersion returns the current version of the route table.
func (v *View) RouteVersion() *pdpb.RouteVersion {
	return &pdpb.RouteVersion{Revision: v.revision, Counter: v.changes}
}

// shown returns a copy of a store's etcd record, for sending to clients. If the store has stopped reporting, the
// copy's State is changed to DISCONNECTED or DOWN.
func (v *View) shown(s *store, now time.Time) *metapb.Store {
	shown := proto.CloneOf(s.record)
	shown.State = v.state(s, now)
	return shown
}

// SetPDs records the addresses of the live placement drivers.
func (v *View) SetPDs(addrs []string) {
	if !slices.Equal(v.pds, addrs) {
		v.pds = slices.Clone(addrs)
		v.touchDirectory()
	}
}

// SetFailureDomains records the names of the labels by which routers find their nearest stores, the widest first.
func (v *View) SetFailureDomains(names []string) {
	if !slices.Equal(v.domains, names) {
		v.domains = slices.Clone(names)
		v.touchDirectory()
	}
}

// PDs lists the addresses of the live placement drivers.
func (v *View) PDs() []string { return v.pds }

// AttachRouter adds a router to the list of connected routers. It returns the handle for UpdateRouter and
// DetachRouter.
func (v *View) AttachRouter(r *pdpb.RouterReport) Attachment {
	v.attachments++
	v.routers[v.attachments] = r
	v.touchDirectory()
	return v.attachments
}

// UpdateRouter saves a connected router's latest report about itself. It ignores the report if the router has already
// disconnected.
func (v *View) UpdateRouter(a Attachment, r *pdpb.RouterReport) {
	if former, attached := v.routers[a]; attached && !proto.Equal(former, r) {
		v.routers[a] = r
		v.touchDirectory()
	}
}

// DetachRouter removes a router from the list of connected routers.
func (v *View) DetachRouter(a Attachment) {
	delete(v.routers, a)
	v.touchDirectory()
}

// Routers lists the routers that are connected to this driver, in the order in which they connected.
func (v *View) Routers() []*pdpb.RouterReport {
	var all []*pdpb.RouterReport
	for _, a := range slices.Sorted(maps.Keys(v.routers)) {
		all = append(all, v.routers[a])
	}
	return all
}

func (v *View) touchDirectory() {
	v.changes++
	v.directoryChanged = v.changes
}

// refreshRoute rebuilds the shard's route. If the route has changed, the version of the route table advances.
func (v *View) refreshRoute(sh *shard) {
	if !sh.record.Serves() {
		sh.route = &pdpb.Route{Shard: sh.record.Id, Range: sh.record.Range, Epoch: &metapb.Epoch{Generation: sh.record.Generation, Version: sh.record.Version}}
		return
	}
	route := sh.currentRoute()
	if proto.Equal(route, sh.route) {
		return
	}
	if i, found := slices.BinarySearchFunc(v.byChange, sh.changed, func(each *shard, at uint64) int { return cmp.Compare(each.changed, at) }); found {
		v.byChange = slices.Delete(v.byChange, i, i+1)
	}
	v.changes++
	sh.route, sh.changed = route, v.changes
	v.byChange = append(v.byChange, sh)
}

// currentRoute builds the shard's route from the leader and members that the replicas have reported. If those reports
// are of an older generation than the record in etcd, the route has the record's members and no leader.
func (sh *shard) currentRoute() *pdpb.Route {
	p, lv := sh.record, &sh.leaderView
	route := &pdpb.Route{
		Shard: p.Id,
		Range: p.Range,
		Epoch: &metapb.Epoch{Generation: max(p.Generation, lv.leaderTerm.generation), Version: p.Version},
		Peers: lv.peers,
	}
	if lv.conf.generation < p.Generation || len(lv.peers) == 0 {
		route.Peers = sh.presumed()
	}
	if lv.leaderTerm.generation >= p.Generation {
		route.Leader, route.Term = uint64(lv.leader), lv.leaderTerm.term
	}
	return route
}

// presumed guesses the shard's members from its record in etcd, for use until a leader reports the actual members. It
// returns one peer for each store that the record lists. The replica ID is known only for the stores with which the
// generation started, and is zero for those added later.
func (sh *shard) presumed() []*metapb.Peer {
	if sh.record.Formation == nil {
		return nil
	}
	var peers []*metapb.Peer
	for _, m := range sh.record.Formation.Members {
		if sh.mayHost(ident.StoreID(m.Store)) {
			peers = append(peers, m)
		}
	}
	for _, id := range sh.record.Stores {
		if !sh.isMember(ident.StoreID(id)) {
			peers = append(peers, &metapb.Peer{Store: id, Role: metapb.PeerRole_PEER_ROLE_VOTER})
		}
	}
	return peers
}
