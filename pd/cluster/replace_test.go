package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func replaceStore3() *pdpb.ReplaceStoreRequest {
	return &pdpb.ReplaceStoreRequest{Store: 3, DirectoryId: "dir-3", Addr: "10.0.0.3:7600", Nonce: 1, Cause: "no CURRENT file"}
}

// syncedUpTo is a replica that has applied and synced its whole log. Store n leads shard n.
func syncedUpTo(index uint64, shard, store int) *pdpb.ReplicaReport {
	r := running(shard, store, shard, 1)
	r.LastIndex, r.Commit, r.Applied, r.Durable = index, index, index, index
	return r
}

func (w *world) wantsObstacle(req *pdpb.ReplaceStoreRequest, want string) {
	w.Helper()
	if got := fmt.Sprint(w.Replacements().Obstacle(req, w.now)); !strings.Contains(got, want) {
		w.Errorf("obstacle: %s, want %s", got, want)
	}
}

func (w *world) removeStore(id ident.StoreID, replaced bool) {
	record := proto.CloneOf(w.stores[id].record)
	record.State, record.Replaced = metapb.StoreState_STORE_STATE_REMOVED, replaced
	w.version++
	w.ApplyStore(record, w.version)
}

// newReplacingWorld has a request of store 3, and only reports from before it.
func newReplacingWorld(t *testing.T) *world {
	w := newWorld(t)
	w.form()
	for s := 1; s <= 3; s++ {
		w.report(s, false, syncedUpTo(10, 1, s), syncedUpTo(10, 2, s))
	}
	w.wantsObstacle(replaceStore3(), "still connected")
	w.Hangup(w.sessions[3])
	w.wantsObstacle(replaceStore3(), "yet to confirm")
	w.pass(unresponsiveAfter)
	return w
}

func TestAStoreIsReplacedOnlyIfItsShardsAreSafeWithoutIt(t *testing.T) {
	type report = *pdpb.ReplicaReport
	for name, c := range map[string]struct {
		change func(w *world, leader, follower report)
		want   string
	}{
		"all is synced": {func(*world, report, report) {}, "<nil>"},
		"no leader":     {func(_ *world, l, _ report) { l.Leader = 0 }, "shard 1 has no leader"},

		"a change of the members":  {func(_ *world, l, _ report) { l.ConfPending = true }, "changing"},
		"an entry only in the log": {func(_ *world, l, _ report) { l.LastIndex++ }, "yet to confirm"},
		"an unsynced follower":     {func(_ *world, _, f report) { f.Durable-- }, "yet to confirm"},
		"a suspended follower":     {func(_ *world, _, f report) { f.Suspended = "damaged" }, "only 1 of its 3"},
		"a follower with a new ID": {func(_ *world, _, f report) { f.Peer++ }, "only 1 of its 3"},
		"a later term":             {func(_ *world, _, f report) { f.Term, f.Leader = 2, 0 }, "only 1 of its 3"},
		"a disconnected follower":  {func(w *world, _, _ report) { w.Hangup(w.sessions[2]) }, "only 1 of its 3"},
		"no syncs are promised": {func(w *world, _, f report) {
			w.settings.Durability = &metapb.Durability{WalSync: metapb.WalSync_WAL_SYNC_NEVER}
			f.Durable = 0
		}, "<nil>"},
		"another replacement": {func(w *world, l, _ report) {
			w.register(4, 1)
			w.removeStore(4, true)
			l.Peers = append(l.Peers, &metapb.Peer{Id: uint64(ident.NewPeerID(4, 1, 1)), Store: 4, Role: metapb.PeerRole_PEER_ROLE_VOTER})
		}, "not yet rebuilt the replica of store 4"},
		"it has yet to join in place of a replaced store": {func(w *world, l, _ report) {
			w.register(4, 1)
			w.removeStore(4, true)
			l.Peers[2].Store = 4
		}, "<nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newReplacingWorld(t)
			leader, follower := syncedUpTo(20, 1, 1), syncedUpTo(20, 1, 2)
			c.change(w, leader, follower)
			w.report(2, false, follower)
			w.report(1, false, leader)
			w.wantsObstacle(replaceStore3(), c.want)
		})
	}
}

func TestABusyShardDoesNotPostponeAReplacement(t *testing.T) {
	w := newReplacingWorld(t)
	w.report(1, false, syncedUpTo(20, 1, 1))
	w.wantsObstacle(replaceStore3(), "yet to confirm")
	w.report(1, false, syncedUpTo(30, 1, 1))
	w.report(2, false, syncedUpTo(20, 1, 2))
	w.wantsObstacle(replaceStore3(), "<nil>")

	// The store may have run again before another process asks.
	later := replaceStore3()
	later.Nonce++
	w.wantsObstacle(later, "yet to confirm")
}

func TestOnlyTheStoreItselfAsksForItsReplacement(t *testing.T) {
	w := newReplacingWorld(t)
	r := w.Replacements()
	elsewhere, foreign := replaceStore3(), replaceStore3()
	elsewhere.Addr = "10.0.0.9:7600"
	foreign.DirectoryId = "dir-9"
	w.wants(r.CheckCaller(elsewhere), "store 3 last ran at 10.0.0.3:7600, not at 10.0.0.9:7600")
	w.wants(r.CheckCaller(foreign), "no store 3 is registered with this data directory")
	w.removeStore(3, false)
	w.wants(r.CheckCaller(replaceStore3()), "an administrator has drained or removed store 3")
}

func TestAStoreThatMissedTheAgreementGetsItAgain(t *testing.T) {
	w := newReplacingWorld(t)
	w.removeStore(3, true)
	w.wants(errors.As(w.CheckLineage(identity(3, 2)), new(*lineage.OldCopyError)), true)
	w.wants(w.Replacements().CheckCaller(replaceStore3()), nil)
	w.wantsObstacle(replaceStore3(), "<nil>")
}

func TestASecondReplacementSoonAfterTheFirstNeedsAnApproval(t *testing.T) {
	w := newReplacingWorld(t)
	r := w.Replacements()
	w.register(4, 1)
	MarkReplaced(w.stores[4].record, w.now.Add(time.Minute-replacementPause))
	confirm := func() {
		w.pass(unresponsiveAfter)
		w.report(1, false)
		w.report(2, false)
	}
	confirm()
	w.wants(r.Approve(3, true), nil)
	w.wantsObstacle(replaceStore3(), "store 4 was replaced 5 h ago")
	w.wants(w.Inspect(w.now).Store(3).Replacement.NeedsApproval, true)
	w.wants(r.checkRecent(w.stores[3], w.now.Add(time.Minute)), nil)
	w.wants(r.Approve(2, false) != nil, true)

	w.wants(r.Approve(3, false), nil)
	nextStart := replaceStore3()
	nextStart.Nonce++
	w.wantsObstacle(nextStart, "yet to confirm")
	confirm()
	w.wantsObstacle(nextStart, "<nil>")
}

func TestARecoveryDoesNotWaitForAReplacedStore(t *testing.T) {
	for name, c := range map[string]struct {
		replaced   bool
		lastLeader int
		waits      string
	}{
		"replaced":                    {true, 1, ""},
		"removed without a check":     {false, 1, "store 3 has not reported"},
		"replaced, and has led since": {true, 3, "store 3 has led after its replacement"},
	} {
		t.Run(name, func(t *testing.T) {
			w := sealedWorld(t)
			w.removeStore(3, c.replaced)
			for s := 1; s <= 2; s++ {
				r := told(s, 10, 5)
				r.Sealed.MaxTerm = 6 // rules out R22
				r.Sealed.EpochLeader = reserved(1, c.lastLeader).Peer
				w.report(s, false, r)
			}
			why := w.Inspect(w.now).Outage(1).Recovery.Obstacle
			next := w.resolveOnce()
			if c.waits == "" {
				w.wants(next.GetStores(), []uint64{1, 2})
				w.wants(next.GetFormation().GetLoss(), "")
			} else if next != nil || !strings.Contains(why, c.waits) {
				t.Errorf("%v: %s", next, why)
			}
		})
	}
}
