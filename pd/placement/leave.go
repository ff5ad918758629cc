package placement

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
)

// CanDrain returns an error if the other stores are too few or too small in total to take over the replicas of the given
// stores. Other obstacles concern single shards, and may pass. pd/schedule finds those, and the drain moves the rest.
func CanDrain(survey *cluster.Survey, r Rules, ids ...ident.StoreID) error {
	without := *survey
	without.Stores = slices.Clone(survey.Stores)
	for _, id := range ids {
		store := without.Store(id)
		if store == nil {
			return fmt.Errorf("there is no store %v", id)
		}
		store.Draining = true
	}
	pc := NewPlanContext(&without, r)
	most := 0
	for i := range survey.Shards {
		sh := &survey.Shards[i]
		if slices.ContainsFunc(ids, func(id ident.StoreID) bool { return sh.Peer(id) != nil }) {
			voters, _ := sh.Voters()
			most = max(most, min(voters, r.Replicas))
		}
	}
	if pc.Wanted() < most {
		places := pc.topology.places(func(at int) bool { return without.Stores[at].MayHost() }, len(survey.Stores))
		left := plural.Of(places, "store")
		if r.Isolation != "" {
			left = plural.Of(places, "value") + " of the label " + r.Isolation
		}
		return fmt.Errorf("shards have %s, and without %s only %s would be left: add a store first", plural.Of(most, "replica"), phrase.Stores(ids), left)
	}
	return pc.roomFor(ids)
}

// roomFor returns an error if the other stores together lack the disk space for the data of the draining ones.
func (pc *PlanContext) roomFor(draining []ident.StoreID) error {
	var need, room float64
	known := true
	for i := range pc.Stores {
		store := &pc.Stores[i]
		if slices.Contains(draining, store.ID) {
			need += pc.Accounts[i].Bytes
		}
		if !store.MayHost() || !store.Connected() {
			continue
		}
		known = known && store.CapacityBytes > 0
		used := float64(store.CapacityBytes) - float64(store.AvailableBytes)
		room += max(0, pc.Rules.DiskStop*float64(store.CapacityBytes)-used)
	}
	if known && need > room {
		return fmt.Errorf("%s %s, and the others have room for %s below %.0f %% of their disks: add a store first",
			phrase.StoresHave(draining), humanize.IBytes(uint64(need)), humanize.IBytes(uint64(room)), 100*pc.Rules.DiskStop)
	}
	return nil
}
