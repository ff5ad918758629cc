package cluster

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

func (w *world) takeGrant(store ident.StoreID) error {
	grant, err := w.GrantStop(store, w.now)
	if grant.Store != 0 {
		w.SetStopGrant(grant, w.now)
	}
	return err
}

func TestStopsAreGrantedOneAtATime(t *testing.T) {
	w := formed(t)
	w.wants(w.takeGrant(3), nil)
	w.passHealthy(200)
	w.wantsPart(w.takeGrant(2), "store 3 holds the grant to stop, until it is back or for another 100 s")
	w.wants(w.takeGrant(3), nil)
	w.wantsPart(w.takeGrant(2), "another 5 min")

	w.register(4, 1) // it has no replicas
	w.wants(w.takeGrant(4), nil)
	w.wants(w.StopHolder(w.now), 3)

	w.Hangup(w.sessions[2])
	w.wantsPart(w.takeGrant(3), "only 1 of the 3 voters")
}

func TestTheNextStopWaitsUntilTheHolderIsBack(t *testing.T) {
	w := formed(t)
	w.wants(w.takeGrant(3), nil)
	w.register(3, 2)
	w.wantsPart(w.takeGrant(2), "only 1 of the 3 voters")
	w.restart(3, 2)
	w.wants(w.takeGrant(2), nil)
}

func TestAGrantEndsWithItsTimeOrItsStore(t *testing.T) {
	w := formed(t)
	w.SetStopGrant(StopGrant{Store: 3, Boot: 1, Until: w.now.Add(time.Hour)}, w.now)
	w.wants(w.StopHolder(w.now.Add(StopGrantTime-1)), 3)
	w.wants(w.StopHolder(w.now.Add(StopGrantTime)), 0)
	w.ApplyStore(&metapb.Store{Id: 3, Boot: 1, State: metapb.StoreState_STORE_STATE_REMOVED}, 100)
	w.wants(w.StopHolder(w.now), 0)
}
