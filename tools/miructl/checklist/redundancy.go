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
		if r := checkZonesOfShard(shard, zones); !r.OK() {
			return r
		}
	}
	return pass("every shard survives the loss of one of the zones %s", some(names))
}

// checkZonesOfMachines fails if two stores with different zone labels run on one machine.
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

func checkZonesOfShard(shard *pdpb.ShardStatus, zones map[uint64]string) Result {
	route := shard.GetRoute()
	var voters, running []string
	for _, p := range route.GetPeers() {
		if p.Role != metapb.PeerRole_PEER_ROLE_VOTER {
			continue
		}
		voters = append(voters, zones[p.Store])
		if runs(shard, p) {
			running = append(running, zones[p.Store])
		}
	}
	if len(voters) == 0 {
		return unknown("shard %d has not reported its replicas", route.GetShard()).do("%s", todoOr("")).pendingIf(true)
	}
	if zone, n := mostCommon(voters); 2*n >= len(voters) {
		return fail("shard %d has %d of its %d voters in zone %s", route.GetShard(), n, len(voters), zone).
			do("wait until replicas have moved; if none do, run miructl scheduler why shard %d", route.GetShard()).pendingIf(true)
	}
	if _, n := mostCommon(running); 2*(len(running)-n) <= len(voters) {
		return fail("only %d of the %d voters of shard %d run", len(running), len(voters), route.GetShard()).do("%s", todoOr("")).pendingIf(true)
	}
	return pass("")
}

func runs(shard *pdpb.ShardStatus, p *metapb.Peer) bool {
	return slices.ContainsFunc(shard.Replicas, func(r *pdpb.ReplicaStatus) bool {
		return r.Connected && r.Report.GetPeer() == p.Id && r.Report.GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING
	})
}

// checkDrivers fails if the loss of one machine or zone would leave the placement drivers without a majority. A
// driver is assumed to be in the same zone as the store on its machine. A machine without a known zone counts as a
// zone of its own.
func checkDrivers(f Facts) Result {
	drivers := f.Status.Pds
	if len(drivers) < minDrivers {
		return fail("only %s", plural.Choose(len(drivers), "placement driver runs", "placement drivers run")).
			do("run %d, on different machines (docs/operations/placement-driver.md)", minDrivers).pendingIf(f.starting())
	}
	zones, silent := f.zonesOfMachines()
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
	place, n := mostCommon(places)
	if 2*n >= len(drivers) {
		kind, _, _ := strings.Cut(place, " ")
		return fail("%d of the %d placement drivers share a %s", n, len(drivers), kind).
			do("move one to another %s (docs/operations/placement-driver.md)", kind)
	}
	for _, addr := range drivers {
		if r := checkLinks(f, f.reportOf(driverPrefix+addr), len(drivers)-n); !r.OK() {
			return r
		}
	}
	if len(silent) > 0 {
		return f.unreported(silent)
	}
	return pass("%s reach each other, and no machine is needed for their majority", plural.Of(len(drivers), "placement driver"))
}

// checkLinks fails unless the given placement driver reaches all other drivers.
//
// "survivors" is how many drivers would still run after the worst loss of one machine or zone. The check also fails
// unless they are a majority of all members, including members that are down.
func checkLinks(f Facts, driver *pdpb.ProcessReport, survivors int) Result {
	switch links := driver.DriverLinks; {
	case links == nil:
		return unknown("the %s has not reached all others yet", driver.Name).do("repeat the check in a few seconds").pendingIf(true)
	case len(links.Failed) > 0:
		to := links.Failed[0]
		return fail("the %s cannot reach %s at %s: %s", driver.Name, to.Name, to.Addr, to.Cause).
			do("check that address and the firewall; see miructl cluster health").pendingIf(true)
	case 2*survivors <= int(links.Members):
		return fail("only %d of the %d placement drivers run", len(f.Status.Pds), links.Members).
			do("start the others, or remove them with miructl pd remove").pendingIf(f.starting())
	}
	return pass("")
}

// zonesOfMachines maps each machine that has a store to its zone. The second result names the stores that have not
// reported their machine.
func (f Facts) zonesOfMachines() (zones map[string]string, silent []string) {
	zones = map[string]string{}
	for _, s := range f.stores() {
		if machine := f.machineOf(storePrefix + s.Addr); machine != "" {
			zones[machine] = zoneOf(s)
		} else {
			silent = append(silent, storePrefix+s.Addr)
		}
	}
	return zones, silent
}

func checkRouters(f Facts) Result {
	const todo = "run routers on at least %d machines"
	routers := len(f.Status.Routers)
	if routers < minRouters {
		return fail("%s", plural.Choose(routers, "router runs", "routers run")).do(todo, minRouters).pendingIf(f.starting())
	}
	var machines []string
	for _, p := range f.routerReports() {
		machines = append(machines, p.Report.GetKernel())
	}
	_, together := mostCommon(machines)
	switch {
	case len(machines) < routers, slices.Contains(machines, ""):
		return f.unreported([]string{"a router"})
	case together == len(machines):
		return fail("all %d routers run on one machine", routers).do(todo, minRouters).pendingIf(f.starting())
	// Give no verdict if one machine has enough reports to account for all running routers. The reports from other
	// machines may then be left over from routers that have just stopped.
	case together >= routers:
		return unknown("a router has just stopped, and the others may share a machine").do("repeat the check in a minute").pendingIf(true)
	}
	if r := checkZonesOfRouters(f, machines); !r.OK() {
		return r
	}
	distinct := slices.Compact(slices.Sorted(slices.Values(machines)))
	return pass("%d routers on %d machines", routers, min(routers, len(distinct)))
}

// checkZonesOfRouters fails if all routers are in one zone although the stores span several zones. "machines" lists
// the routers' machines.
func checkZonesOfRouters(f Facts, machines []string) Result {
	zones, silent := f.zonesOfMachines()
	if len(silent) > 0 {
		return f.unreported(silent)
	}
	zone := zones[machines[0]]
	elsewhere := func(machine string) bool { return zones[machine] != zone }
	if zone != "" && !slices.ContainsFunc(machines, elsewhere) && slices.ContainsFunc(slices.Collect(maps.Keys(zones)), elsewhere) {
		return fail("all routers run in zone %s", zone).do("run a router in another zone").pendingIf(f.starting())
	}
	return pass("")
}

// stores returns the stores that have not been removed.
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
