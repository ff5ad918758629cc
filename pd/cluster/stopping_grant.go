package cluster

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
)

// StopGrant is the permission for one store to stop. It is no longer valid once that store has restarted. Only one
// grant exists at a time. Otherwise two stores could both be allowed to stop, and together leave a shard without a
// majority.
type StopGrant struct {
	Store ident.StoreID
	Boot  uint64
	Until time.Time
}

// GrantStop returns the permission for a store to stop. The caller must save it in etcd and pass it to SetStopGrant.
// The result is zero for a store without replicas, which needs no permission.
func (v *View) GrantStop(id ident.StoreID, now time.Time) (StopGrant, error) {
	if err := v.SafeToStop(id, now); err != nil {
		return StopGrant{}, err
	}
	s := v.stores[id]
	if len(v.shardsOf(s)) == 0 {
		return StopGrant{}, nil
	}
	if holder := v.StopHolder(now); holder != 0 && holder != id {
		return StopGrant{}, fmt.Errorf("%s; if it will not stop, `miructl store ok-to-stop %v --release`", v.describeGrant(now), holder)
	}
	return StopGrant{id, s.record.Boot, now.Add(StopGrantTime)}, nil
}

// SetStopGrant records which store has permission to stop. It caps the remaining time at StopGrantTime, because the
// permission may come from a driver whose clock was ahead.
func (v *View) SetStopGrant(g StopGrant, now time.Time) {
	g.Until = now.Add(min(g.Until.Sub(now), StopGrantTime))
	v.stopGrant = g
}

// StopHolder returns the store that has permission to stop, or zero. The permission ends as soon as the store has
// restarted and registered, although its replicas may not be ready yet. That is safe, because SafeToStop checks that
// enough replicas are ready before the next store may stop.
func (v *View) StopHolder(now time.Time) ident.StoreID {
	g := v.stopGrant
	s := v.stores[g.Store]
	if s == nil || s.record.Boot != g.Boot || s.record.State == metapb.StoreState_STORE_STATE_REMOVED || !now.Before(g.Until) {
		return 0
	}
	if v.successorOf(s, now) != nil {
		return 0 // The permission has ended, because a store with a new ID now runs at the stopped store's address.
	}
	return g.Store
}

func (v *View) describeGrant(now time.Time) string {
	return fmt.Sprintf("store %v holds the grant to stop, until it is back or for another %s", v.stopGrant.Store, phrase.Duration(v.stopGrant.Until.Sub(now)))
}
