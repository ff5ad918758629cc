package placement

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
)

// CanDrain returns an error if the other stores are too few or too small in total to take over the replicas of the given
// store. Other obstacles concern single shards, and may pass. pd/schedule finds those, and the drain moves the rest.
func CanDrain(survey *cluster.Survey, r Rules, id ident.StoreID) error {
	without := *survey
	without.Stores = slices.Clone(survey.Stores)
	at := survey.Place(id)
	if at < 0 {
		return fmt.Errorf("there is no store %v", id)
	}
	without.Stores[at].Draining = true
	pc := NewPlanContext(&without, r)
	most := 0
	for i := range survey.Shards {
		if sh := &survey.Shards[i]; sh.Peer(id) != nil {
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
		return fmt.Errorf("shards have %s, and without store %v only %s would be left: add a store first", plural.Of(most, "replica"), id, left)
	}
	return pc.roomFor(at)
}

// roomFor returns an error if the other stores together lack the disk space for the data of the given store.
func (pc *PlanContext) roomFor(at int) error {
	var room float64
	known := true
	for i := range pc.Stores {
		store := &pc.Stores[i]
		if i == at || !store.MayHost() || !store.Connected() {
			continue
		}
		known = known && store.CapacityBytes > 0
		used := float64(store.CapacityBytes) - float64(store.AvailableBytes)
		room += max(0, pc.Rules.DiskStop*float64(store.CapacityBytes)-used)
	}
	if need := pc.Accounts[at].Bytes; known && need > room {
		return fmt.Errorf("store %v has %s, and the others have room for %s below %.0f %% of their disks: add a store first",
			pc.Stores[at].ID, humanize.IBytes(uint64(need)), humanize.IBytes(uint64(room)), 100*pc.Rules.DiskStop)
	}
	return nil
}
