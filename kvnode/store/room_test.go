package store

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

const reasonFull = kvpb.Reason_REASON_QUOTA_EXCEEDED

func newSteadyCluster(t *testing.T) (c *cluster, followers [2]ident.StoreID) {
	c = newClusterWith(t, 1, func(c *cluster) { c.config = func(s *Config) { s.TickEvery = steadyTick } })
	c.ask(1, putCall("large", strings.Repeat("v", 64<<10)))
	leader := c.leader()
	followers = [2]ident.StoreID{leader%3 + 1, (leader+1)%3 + 1}
	for _, id := range followers {
		c.caughtUp(id)
	}
	return c, followers
}

func TestAShardWithoutRoomOnAMajorityRefusesDataAndReplicatesDeletions(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, followers := newSteadyCluster(t)
		for _, id := range followers {
			c.stores[id].SetDiskRoom(roomScarce)
		}
		c.eventually("a final refusal", func() bool {
			return c.call(c.leader(), 1, putCall("k", "v")).GetError().GetReason() == reasonFull
		})
		c.ask(1, deleteCall("large"))
		c.stores[followers[0]].SetDiskRoom(roomEnough)
		c.ask(1, putCall("k", "v"))
	})
}

func TestAFollowerWithScarceSpaceTakesNoDataButGetsTheDeletions(t *testing.T) {
	slowtest.Skip(t)
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, followers := newSteadyCluster(t)
		full := c.stores[followers[0]]
		full.SetDiskRoom(roomScarce)
		full.Report() // measures its copy
		c.ask(1, putCall("more", "v"))
		c.eventually("the follower drops the entry", func() bool { return testutil.ToFloat64(full.metrics.droppedMessages) > 0 })
		if strings.Contains(c.content(followers[0]), "more=") {
			t.Error("the follower has stored new data")
		}
		c.ask(1, deleteCall("large"))
		c.caughtUp(followers[0])
	})
}

func TestATTLCanBeSetUntilSpaceIsScarce(t *testing.T) {
	x := newTxnRig(t)
	x.must(putCall("k", "v"))
	x.SetDiskRoom(roomLow)
	x.must(expireIn("k"))
	x.SetDiskRoom(roomScarce)
	x.wantRefusal(x.send(expireIn("k")), reasonBusy, "deletions work now")
	x.must(deleteCall("k"))
}

func expireIn(key string) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Expire{Expire: &kvpb.ExpireRequest{Key: []byte(key), Expiry: &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 60_000}}}}}
}
