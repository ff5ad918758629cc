package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Issues returns the cluster's current issues.
func (v *View) Issues(now time.Time) []Issue {
	var all []Issue
	all = append(all, v.findForeign(now)...)
	all = append(all, v.findUnheard(now)...)
	all = append(all, KeptIn(v).issues()...)
	all = append(all, v.findAhead()...)
	all = append(all, v.findLeaderless(now)...)
	all = append(all, v.findStuckTransactions(now)...)
	all = append(all, v.findOrphans(now)...)
	all = append(all, readinessAt(v, now).issues()...)
	all = append(all, findRebuilds(v, now)...)
	all = append(all, findShortages(v, now)...)
	all = append(all, v.findLosses(now)...)
	all = append(all, v.findSplits(now)...)
	all = append(all, v.findWaiting(now)...)
	all = append(all, v.findStores(now)...)
	all = append(all, v.Durability().issues(now)...)
	all = append(all, v.findIdle(now)...)
	all = append(all, v.findReplicas()...)
	all = append(all, v.findCatchUps(now)...)
	all = append(all, v.findSharedAddresses()...)
	all = append(all, v.findLostRouters(now)...)
	all = append(all, WitnessIn(v).findConflicts(now)...)
	all = append(all, v.findIgnoredQuotas()...)
	all = append(all, v.findRouterLinks(now)...)
	all = append(all, v.findStoreLinks(now)...)
	if more := len(all) - maxIssues; more > 0 {
		all = append(all[:maxIssues], issuef("and %s", plural.Of(more, "more issue")))
	}
	return all
}

// findUnheard reports that a new leader still waits for the first heartbeats.
func (v *View) findUnheard(now time.Time) []Issue {
	if !v.takingOver(now) {
		return nil
	}
	reported, all := v.reported()
	return []Issue{issuef("this placement driver took over %s ago and waits for the first reports of the stores: %d of %d have come",
		inWords(now.Sub(v.began)), reported, all)}
}

func (v *View) findAhead() []Issue {
	var all []Issue
	for _, sh := range v.sortedShards() {
		if sh.endedUnrecorded() {
			all = append(all, issuef("shard %v has split, but etcd does not record that: etcd was restored from an old copy; nothing is scheduled",
				sh.id()).do("restore the newest copy of etcd"))
		} else if sh.ahead() {
			all = append(all, issuef(
				"shard %v runs in generation %d, but etcd records only generation %d: etcd was restored from an old copy; the shard is not scheduled",
				sh.id(), sh.leaderView.leaderTerm.generation, sh.record.Generation).do("restore the newest copy of etcd"))
		}
	}
	return all
}

// findLeaderless reports shards without a leader, grouped by cause.
func (v *View) findLeaderless(now time.Time) []Issue {
	type outage struct {
		first   *shard
		shards  int
		longest time.Duration
		todo    string
	}
	outages := map[string]*outage{}
	var causes []string
	links := v.brokenLinks(now)
	for _, sh := range v.sortedShards() {
		silence := now.Sub(sh.lastLed)
		if !v.leaderless(sh, now) {
			continue
		}
		why, todo := v.whyLeaderless(sh, links, now)
		o := outages[why]
		if o == nil {
			o = &outage{first: sh, todo: todo}
			outages[why] = o
			causes = append(causes, why)
		}
		o.shards++
		o.longest = max(o.longest, silence)
	}
	var all []Issue
	for _, why := range causes {
		o := outages[why]
		who := fmt.Sprintf("shard %v has", o.first.id())
		if o.shards > 1 {
			who = fmt.Sprintf("%d shards, such as shard %v, have", o.shards, o.first.id())
		}
		all = append(all, Issue{What: fmt.Sprintf("%s no leader for %s: %s", who, inWords(o.longest), why), Todo: o.todo, Outage: true})
	}
	return all
}

// leaderless reports whether a shard has had no leader for a while. During a driver's takeover
// this needs reports from all stores of the shard.
func (v *View) leaderless(sh *shard, now time.Time) bool {
	if sh.record.Generation == 0 || now.Sub(sh.lastLed) <= reportAfter || v.led(sh, now) {
		return false
	}
	return !sh.awaitsReports(v, now)
}

// awaitsReports reports whether a new placement driver may have yet to hear from a store of the shard.
func (sh *shard) awaitsReports(v *View, now time.Time) bool {
	return slices.ContainsFunc(sh.record.Stores, func(id uint64) bool {
		s := v.stores[ident.StoreID(id)]
		return s != nil && v.unheard(s, now)
	})
}

// whyLeaderless returns the cause and the remedy.
func (v *View) whyLeaderless(sh *shard, links BrokenLinks, now time.Time) (why, todo string) {
	if why, todo := v.whyStateless(sh, now); why != "" {
		return why, todo
	}
	if why, todo := v.whyDown(sh, now); why != "" {
		return why, todo
	}
	away := map[metapb.StoreState][]ident.StoreID{}
	var start []ident.StoreID
	for _, p := range sh.route.Peers {
		id := ident.StoreID(p.Store)
		if s := v.stores[id]; s != nil && !v.connected(s, now) {
			state := v.state(s, now)
			away[state] = append(away[state], id)
			if state != metapb.StoreState_STORE_STATE_REMOVED {
				start = append(start, id)
			}
		}
	}
	var causes []string
	for _, state := range slices.Sorted(maps.Keys(away)) {
		causes = append(causes, storesInWords(away[state])+" "+stateWord(state))
	}
	if dead := v.withoutLog(sh); len(dead) > 0 {
		causes = append(causes, storesInWords(dead)+" lost the Raft log of it")
	}
	switch link, broken := links.among(sh.route.Peers); {
	case len(causes) == 0 && broken:
		return link.String(), "repair the links between its stores"
	case len(causes) == 0:
		return "all its stores are connected", "look at their logs"
	case len(away[metapb.StoreState_STORE_STATE_DOWN]) > 0:
		todo = startOrForce(start, sh)
	case len(start) > 0:
		todo = "start " + storesInWords(start) + " again"
	case len(away) > 0: // the recovery of another shard has banned them
		todo = fmt.Sprintf("miructl shard recover %v shows the options", sh.id())
	}
	return strings.Join(causes, ", "), todo
}

// withoutLog lists the stores whose replicas have lost their logs and wait to
// be taken in.
func (v *View) withoutLog(sh *shard) []ident.StoreID {
	var stores []ident.StoreID
	for _, id := range storeIDs(sh.record.Stores) {
		if s := v.stores[id]; s != nil && s.replicas[sh.id()].GetState() == pdpb.ReplicaState_REPLICA_STATE_JOINING {
			stores = append(stores, id)
		}
	}
	slices.Sort(stores)
	return stores
}

func (v *View) findWaiting(now time.Time) []Issue {
	if v.bootstrapped {
		return nil
	}
	initial := v.RunningStores(now)
	running := len(initial)
	registered := len(v.StoreIDs())
	wanted := int(v.settings.GetInitialStores())
	if need, overLimit := v.OverLimit(initial); running >= wanted && len(overLimit) > 0 {
		return []Issue{issuef("the first %d shards would put %d replicas on a store, and %s will not take so many",
			v.settings.GetShards(), need, storesInWords(overLimit)).do("start more stores, or restart these with a higher --max-replicas")}
	}
	issue := issuef("waiting for stores: %d of %d have registered", registered, wanted)
	if running < registered {
		issue = issuef("waiting for stores: %d of %d run, and %d have registered", running, wanted, registered)
	}
	if v.MayHaveLostData() {
		return []Issue{issue} // findForeign says what to do
	}
	return []Issue{issue.do("start %d more (miruvor-kvnode)", max(0, wanted-running))}
}

// findIdle reports connected stores that do not carry out their instructions. The grace period
// restarts when the shard changes or the store connects.
func (v *View) findIdle(now time.Time) []Issue {
	waiting := map[ident.StoreID]int{}
	for _, sh := range v.shards {
		if now.Sub(sh.updatedAt) <= reportAfter {
			continue
		}
		for _, id := range sh.record.Stores {
			if s := v.stores[ident.StoreID(id)]; v.connected(s, now) && !s.absent && now.Sub(s.fullReportAt) > reportAfter && sh.instruction(s) != nil {
				waiting[s.id()]++
			}
		}
	}
	var all []Issue
	for _, id := range slices.Sorted(maps.Keys(waiting)) {
		all = append(all, issuef("%s for store %v to set up its replicas",
			plural.Choose(waiting[id], "shard waits", "shards wait"), id).do("look at its log"))
	}
	return all
}

// findReplicas finds what the replicas of each store wait for.
func (v *View) findReplicas() []Issue {
	var all []Issue
	for _, s := range v.sortedStores() {
		var joining, behind []ident.ShardID
		for _, id := range slices.Sorted(maps.Keys(s.replicas)) {
			if v.dormant[id] != nil {
				continue
			}
			switch s.replicas[id].State {
			case pdpb.ReplicaState_REPLICA_STATE_JOINING:
				joining = append(joining, id)
			case pdpb.ReplicaState_REPLICA_STATE_NEEDS_SNAPSHOT:
				behind = append(behind, id)
			default: // reported elsewhere, or healthy
			}
		}
		if len(joining) > 0 {
			all = append(all, issuef("%s on store %v must rejoin with a new ID: %s",
				replicasInWords(joining), s.id(), s.replicas[joining[0]].Reason))
		}
		if len(behind) > 0 {
			all = append(all, issuef("%s on store %v fell behind the leader's log and will need a snapshot", replicasInWords(behind), s.id()))
		}
	}
	return all
}

// replicasInWords counts replicas and names the first.
func replicasInWords(of []ident.ShardID) string {
	if len(of) == 1 {
		return fmt.Sprintf("1 replica (of shard %v)", of[0])
	}
	return fmt.Sprintf("%d replicas (of shard %v and others)", len(of), of[0])
}

func (v *View) findSharedAddresses() []Issue {
	at := map[string][]ident.StoreID{}
	for _, s := range v.sortedStores() {
		if s.record.State != metapb.StoreState_STORE_STATE_REMOVED {
			at[s.record.Addr] = append(at[s.record.Addr], s.id())
		}
	}
	var all []Issue
	for _, addr := range slices.Sorted(maps.Keys(at)) {
		if ids := at[addr]; len(ids) > 1 && !SuccessionsIn(v).isUnderWay(ids) {
			all = append(all, issuef("%s share the address %s: a data directory was lost or is not mounted, or an address is wrong",
				storesInWords(ids), addr).do("mount the right disk, remove those that will not come back (miructl store remove), or correct the address"))
		}
	}
	return all
}

func stateWord(s metapb.StoreState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "STORE_STATE_"))
}

// storesInWords joins ids as users do: "store 2", "stores 2 and 3", "stores 1, 2
// and 3".
func storesInWords(ids []ident.StoreID) string {
	if len(ids) == 1 {
		return fmt.Sprintf("store %v", ids[0])
	}
	var words []string
	for _, id := range ids[:len(ids)-1] {
		words = append(words, id.String())
	}
	return fmt.Sprintf("stores %s and %v", strings.Join(words, ", "), ids[len(ids)-1])
}

func inWords(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", int(d.Seconds()))
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	}
	return fmt.Sprintf("%d h", int(d.Hours()))
}
