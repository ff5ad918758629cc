package cluster

import (
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestACopyMakesRoomOnlyIfAVerifiedMajorityHasSyncedIt(t *testing.T) {
	for name, c := range map[string]struct {
		spoil     func(*pdpb.ReplicaReport, *pdpb.ReplicaVerdict) // the other follower
		makesRoom bool
		asks      bool
	}{
		"all is well":         {spoil: func(*pdpb.ReplicaReport, *pdpb.ReplicaVerdict) {}, makesRoom: true},
		"it has not synced":   {spoil: func(r *pdpb.ReplicaReport, _ *pdpb.ReplicaVerdict) { r.Durable-- }},
		"it is damaged":       {spoil: func(r *pdpb.ReplicaReport, _ *pdpb.ReplicaVerdict) { r.Suspended = "damaged" }, asks: true},
		"it has another copy": {spoil: func(r *pdpb.ReplicaReport, _ *pdpb.ReplicaVerdict) { r.Copy++ }, asks: true},
		"it was not verified": {spoil: func(_ *pdpb.ReplicaReport, v *pdpb.ReplicaVerdict) { v.Verdict = verdictUnchecked }, asks: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := formed(t)
			pass := &pdpb.VerifyPass{}
			for store := 1; store <= 2; store++ {
				r, verdict := running(1, store, 1, 1), &pdpb.ReplicaVerdict{Store: uint64(store), Verdict: verdictGood}
				r.Applied, r.Durable = 50, 50
				if store == 2 {
					c.spoil(r, verdict)
				}
				w.report(store, false, r)
				pass.Replicas = append(pass.Replicas, verdict)
			}
			sealed := told(3, 50, 1)
			sealed.RoomNeeded = 1 << 20
			w.report(3, false, sealed)
			makesRoom := func() bool {
				all := w.Instructions(w.sessions[3])
				return len(all) > 0 && all[0].GetMakeRoom() != nil
			}
			w.wants(makesRoom(), false)
			w.shards[1].room.pass = pass
			w.wants(makesRoom(), c.makesRoom)
			w.wants(w.Inspect(w.now).Shortages()[0].Obstacle != nil, c.asks)
		})
	}
}
