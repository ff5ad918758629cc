package checklist

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// checkZones requires that every shard keeps a majority when any one zone is lost.
func checkZones(f Facts) Result {
	zones := map[uint64]string{}
	var unlabelled []string
	for _, s := range f.stores() {
		zones[s.Id] = zoneOf(s)
		if zoneOf(s) == "" {
			unlabelled = append(unlabelled, fmt.Sprint(s.Id))
		}
	}
	if len(unlabelled) > 0 {
		return fail("%s no label zone: %s", plural.Choose(len(unlabelled), "store has", "stores have"), some(unlabelled)).
			do("run miructl store label %s zone=NAME, and likewise for each", unlabelled[0])
	}
	names := slices.Compact(slices.Sorted(maps.Values(zones)))
	if len(names) < minZones {
		return fail("the stores are in %s", plural.Of(len(names), "zone")).
			do("run stores in at least %d zones (docs/operations/stores.md)", minZones).pendingIf(len(zones) < minZones && f.starting())
	}
	if r := checkZonesOfMachines(f); !r.OK() {
		return r
	}
	if f.Status.Phase != phaseRunning || len(f.Shards) == 0 {
		return unknown("the shards are not running yet").do("%s", todoOr("")).pendingIf(true)
	}
	if f.Status.ReplicasWanted < minZones {
		return fail("each shard has only %s", plural.Of(f.Status.ReplicasWanted, "replica")).do("run miructl config set placement.replicas %d", minZones)
	}
	for _, shard := range f.Shards {
		if r := checkZonesOfShard(shard.GetRoute(), zones); !r.OK() {
			return r
		}
	}
	return pass("every shard survives the loss of one of the zones %s", some(names))
}

// checkZonesOfMachines finds labels that promise more than the machines can keep.
func checkZonesOfMachines(f Facts) Result {
	first := map[string]*metapb.Store{}
	for _, s := range f.stores() {
		machine := f.machineOf(storePrefix + s.Addr)
		if machine == "" {
			return f.unreported([]string{storePrefix + s.Addr})
		}
		other := cmp.Or(first[machine], s)
		if zoneOf(other) != zoneOf(s) {
			return fail("stores %d and %d have different zones, but run on one machine", other.Id, s.Id).do("give each store its own machine")
		}
		first[machine] = other
	}
	return pass("")
}

func checkZonesOfShard(route *pdpb.Route, zones map[uint64]string) Result {
	var voters []string
	for _, p := range route.GetPeers() {
		if p.Role == metapb.PeerRole_PEER_ROLE_VOTER {
			voters = append(voters, zones[p.Store])
		}
	}
	if len(voters) == 0 {
		return unknown("shard %d has not reported its replicas", route.GetShard()).do("%s", todoOr("")).pendingIf(true)
	}
	if zone, n := mostCommon(voters); 2*n >= len(voters) {
		return fail("shard %d has %d of its %d voters in zone %s", route.GetShard(), n, len(voters), zone).
			do("wait until replicas have moved; if none do, run miructl scheduler why shard %d", route.GetShard()).pendingIf(true)
	}
	return pass("")
}

// checkDrivers requires that the running drivers keep a majority when a machine or a zone is lost.
// A driver's zone is known only if a store runs on its machine.
func checkDrivers(f Facts) Result {
	drivers := f.Status.Pds
	if len(drivers) < minDrivers {
		return fail("only %s", plural.Choose(len(drivers), "placement driver runs", "placement drivers run")).
			do("run %d, on different machines (docs/operations/placement-driver.md)", minDrivers).pendingIf(f.starting())
	}
	zones := map[string]string{}
	for _, s := range f.stores() {
		zones[f.machineOf(storePrefix+s.Addr)] = zoneOf(s)
	}
	var places []string
	for _, addr := range drivers {
		machine := f.machineOf(driverPrefix + addr)
		switch {
		case machine == "":
			return f.unreported([]string{driverPrefix + addr})
		case zones[machine] == "":
			places = append(places, "machine "+machine)
		default:
			places = append(places, "zone "+zones[machine])
		}
	}
	if place, n := mostCommon(places); 2*n >= len(drivers) {
		kind, _, _ := strings.Cut(place, " ")
		return fail("%d of the %d placement drivers share a %s", n, len(drivers), kind).
			do("move one to another %s (docs/operations/placement-driver.md)", kind)
	}
	return pass("%s, and no machine is needed for their majority", plural.Of(len(drivers), "placement driver"))
}

func checkRouters(f Facts) Result {
	const todo = "run routers on at least %d machines"
	routers := len(f.Status.Routers)
	if routers < minRouters {
		return fail("%s", plural.Choose(routers, "router runs", "routers run")).do(todo, minRouters).pendingIf(f.starting())
	}
	var machines []string
	for _, p := range f.routerReports() {
		machines = append(machines, p.Report.GetMachine())
	}
	_, together := mostCommon(machines)
	switch {
	case len(machines) < routers, slices.Contains(machines, ""):
		return f.unreported([]string{"a router"})
	case together == len(machines):
		return fail("all %d routers run on one machine", routers).do(todo, minRouters).pendingIf(f.starting())
	case together >= routers: // the report of a router outlasts it
		return unknown("a router has just stopped, and the others may share a machine").do("repeat the check in a minute").pendingIf(true)
	}
	distinct := slices.Compact(slices.Sorted(slices.Values(machines)))
	return pass("%d routers on %d machines", routers, min(routers, len(distinct)))
}

// stores returns those that have not been removed.
func (f Facts) stores() (stores []*metapb.Store) {
	for _, s := range f.Stores {
		if s.GetStore() != nil && s.Store.State != metapb.StoreState_STORE_STATE_REMOVED {
			stores = append(stores, s.Store)
		}
	}
	return stores
}

func zoneOf(s *metapb.Store) string {
	return adminview.StoreOf(&pdpb.StoreStatus{Store: s}).Labels["zone"]
}

func mostCommon(values []string) (most string, n int) {
	counts := map[string]int{}
	for _, v := range values {
		counts[v]++
		if counts[v] > n {
			most, n = v, counts[v]
		}
	}
	return most, n
}
