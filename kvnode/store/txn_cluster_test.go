package store

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/partition"
)

// patientLocks keeps the timers of transactions out of a test on real time.
func patientLocks(c *Config) {
	c.LockWait, c.AbandonedAfter, c.MaxDrain = time.Hour, time.Hour, time.Hour
}

// newLockedCluster has a prepared part that puts "k".
func newLockedCluster(t *testing.T, retain int64) (*cluster, *kvpb.TxnAttempt) {
	c := newClusterWith(t, 1, func(c *cluster) { c.config, c.retain = patientLocks, retain })
	return c, c.lock("k")
}

func (c *cluster) lock(key string) *kvpb.TxnAttempt {
	c.ask(1, putCall(key, "old"))
	a := attemptAt(1, uint64(time.Now().UnixMilli()))
	call := prepareCall(a, puts(key))
	a.LimitMs += 20_000 // for a slow machine
	if got := c.ask(1, call); got.GetTxnPrepare() == nil {
		c.t.Fatalf("prepare: %v", got)
	}
	return a
}

// waitAtLeader returns the store at which all calls wait for a lock, and their responses.
func (c *cluster) waitAtLeader(calls ...*kvpb.Request) (leader ident.StoreID, responses chan *kvpb.Response) {
	c.t.Helper()
	c.eventually("the requests wait for a lock", func() bool {
		if responses == nil || len(responses) > 0 { // leaders change on a busy machine
			answers := make(chan *kvpb.Response, len(calls))
			leader, responses = c.leader(), answers
			for _, call := range calls {
				call = proto.CloneOf(call)
				call.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: max(1, c.generation), Version: 1}}
				c.stores[leader].Submit(&Request{Call: call, Respond: func(_ *Request, r *kvpb.Response) { answers <- r }})
			}
		}
		return len(responses) == 0 && int(c.report(leader).GetTxns().GetWaiting()) >= len(calls)
	})
	return leader, responses
}

// wantLockUntilCommit expects "k" to be locked at the leader, and the part to be there to finish.
func (c *cluster) wantLockUntilCommit(a *kvpb.TxnAttempt) {
	c.t.Helper()
	_, responses := c.waitAtLeader(getCall("k"))
	c.ask(1, finishCall(a, true))
	if got := <-responses; got.GetError() == nil && string(got.GetGet().Value) != "new" {
		c.t.Errorf("the waiting read got %v", got)
	}
	if got := c.ask(1, getCall("k")); string(got.GetGet().GetValue()) != "new" {
		c.t.Errorf("after the commit: %v", got)
	}
}

// wantFollowerLocked expects a follower to serve stale reads of other keys, and none of "k".
func (c *cluster) wantFollowerLocked(id ident.StoreID) {
	c.t.Helper()
	c.eventually("a stale read of a free key", func() bool { return c.call(id, 1, staleGetCall("free")).GetGet() != nil })
	if got := c.call(id, 1, staleGetCall("k")); got.GetError().GetReason() != kvpb.Reason_REASON_TOO_STALE {
		c.t.Errorf("a stale read of the locked key got %v", got)
	}
}

func TestWaitingRequestsAreRefusedWhenTheirReplicaStopsServing(t *testing.T) {
	for reason, end := range map[kvpb.Reason]func(*cluster, ident.StoreID){
		kvpb.Reason_REASON_NOT_LEADER:    func(c *cluster, leader ident.StoreID) { c.isolate(leader) },
		kvpb.Reason_REASON_NO_SHARD:      func(c *cluster, leader ident.StoreID) { c.seal(1, 1, leader) },
		kvpb.Reason_REASON_SHUTTING_DOWN: func(c *cluster, leader ident.StoreID) { c.end(leader, (*Store).Close) },
	} {
		t.Run(reason.String(), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c, a := newLockedCluster(t, 0)
				leader, responses := c.waitAtLeader(getCall("k"), putCall("k", "lost"))
				end(c, leader)
				for range 2 {
					// On a busy machine the leadership may have ended first.
					if d := (<-responses).GetError(); d.GetKind() != kvpb.Kind_KIND_REFUSED || (d.Reason != reason && d.Reason != kvpb.Reason_REASON_NOT_LEADER) {
						t.Errorf("got %v", d)
					}
				}
				c.wantLockUntilCommit(a)
			})
		})
	}
}

// X23.
func TestOnlyALeaderAnswersAnUnconfirmedReadAndNeedsNoFollower(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(*cluster) {})
		var leader ident.StoreID
		c.eventually("an isolated leader answers", func() bool { // on a busy machine it may step down first
			c.isolate(0)
			c.ask(1, putCall("k", "v"))
			leader = c.leader()
			c.isolate(leader)
			page := pageCall("k", "l")
			page.GetScanPage().Unconfirmed = true
			return c.call(leader, 1, unconfirmedGetCall("k")).GetGet() != nil && c.call(leader, 1, page).GetScanPage() != nil
		})
		c.eventually("it refuses once it has stepped down", func() bool {
			return c.call(leader, 1, unconfirmedGetCall("k")).GetError().GetReason() == kvpb.Reason_REASON_NOT_LEADER
		})
	})
}

func TestARestartedFollowerKnowsItsLocksWithoutAnEntry(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, _ := newLockedCluster(t, 0)
		follower := c.leader()%3 + 1
		c.eventually("the follower has applied the part", func() bool { return c.stores[follower].partBytes.Load() > 0 })
		c.isolate(follower)
		c.restart(follower)
		if got := c.call(follower, 1, staleGetCall("k")); got.GetError().GetReason() != kvpb.Reason_REASON_TOO_STALE {
			t.Errorf("the first stale read got %v", got)
		}
		c.wantFollowerLocked(follower)
	})
}

func TestASnapshotCarriesPartsAndLocks(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) { c.config, c.retain = patientLocks, keepLittle })
		away, e := c.leaveBehind()
		a := c.lock("k")
		c.isolate(away)
		c.start(away, e)
		c.isolate(0)
		c.caughtUp(away)
		c.eventually("the snapshot is installed", func() bool { return c.report(away).Applied >= c.report(c.leader()).Applied })
		if c.leader() != away {
			c.wantFollowerLocked(away)
		}
		c.wantLockUntilCommit(a)
		c.caughtUp(away)
	})
}

// The prepare was acknowledged, so the leader has synced it. No other store has.
func TestAPartSurvivesAPowerFailureOfAllStores(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) {
			c.config = func(config *Config) {
				patientLocks(config)
				config.Sync = SyncNever
			}
		})
		a := c.lock("k")
		c.osBoot += "+"
		engines := map[ident.StoreID]*mem.Engine{}
		for id := range c.stores {
			engines[id] = c.stop(id).MachineCrash(0)
			c.must(os.RemoveAll(filepath.Join(c.dir, fmt.Sprint(id))))
		}
		for id, e := range engines {
			c.start(id, e)
		}
		c.recoverShard(c.formation(2, 1, c.seal(1, 1, 1, 2, 3)))
		c.wantLockUntilCommit(a)
	})
}

func TestAFollowerLeavesTheRefusalOfALevelToItsLeader(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.eventually("a follower answers NOT_LEADER", func() bool {
			follower := c.leader()%3 + 1
			return c.call(follower, 1, fetchCall("k")).GetError().GetReason() == kvpb.Reason_REASON_NOT_LEADER &&
				c.call(follower, 1, abortCall(attemptAt(1, 0))).GetError().GetReason() == kvpb.Reason_REASON_NOT_LEADER
		})
	})
}

func TestASplitDrainsItsShardAndPassesDecisionsOn(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, patientLocks)
		part := x.lock("k")
		commit := attemptAt(2, uint64(time.Now().UnixMilli()))
		decide := decideCall(commit, puts("home"))
		commit.LimitMs += 20_000
		x.ask(1, decide)
		x.prepare()
		x.copy(1, 2, 3)

		end := &pdpb.Order{Shard: x.parent, Step: &pdpb.Order_EndShard{EndShard: &pdpb.EndShard{ConfIndex: 1}}}
		x.eventually("the leader drains", func() bool {
			leader := x.leader()
			x.stores[leader].Execute(end)
			d := x.call(leader, 1, prepareCall(attemptAt(3, uint64(time.Now().UnixMilli())), puts("k"))).GetError()
			return strings.Contains(d.GetMessage(), "split or a backup")
		})
		x.ask(1, finishCall(part, true))
		children := x.end(1, 2, 3)

		askChild := func(hash partition.Hash, call *kvpb.Request) (got *kvpb.Response) {
			x.eventually("a child answers", func() bool {
				for id := range x.stores {
					if got = x.callChild(id, children[hash>>31], call); got.GetError() == nil {
						return true
					}
				}
				return false
			})
			return got
		}
		if got := askChild(partition.Of([]byte("k")), getCall("k")); string(got.GetGet().Value) != "new" {
			t.Errorf("the part's key: %v", got)
		}
		if got := askChild(homeHash, abortCall(commit)); !got.GetTxnAbort().Committed {
			t.Errorf("the decision: %v", got)
		}
		for id := range x.stores {
			if r := x.replica(id, 1).Txns; r.GetDecisions() > 0 {
				t.Errorf("the parent still reports %v", r)
			}
		}
	})
}

// The parent ended without a part, but the last store that is left had not applied the finish. The
// child has no lock that could outlive its decision, and lacks the part's write like any other.
func TestAChildThatIsForcedFromItsParentGetsItsDecisionsAndNoPart(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newSplitter(t, patientLocks)
		key := "k"
		for partition.Of([]byte(key))>>31 != homeHash>>31 {
			key += "k"
		}
		part := x.lock(key)
		commit := attemptAt(2, uint64(time.Now().UnixMilli()))
		decide := decideCall(commit, puts("home"))
		commit.LimitMs += 20_000
		x.ask(1, decide)
		x.prepare()
		x.eventually("store 3 has the part and the decision", func() (has bool) {
			x.stores[3].update(1, func(l *lifecycle) {
				counts := l.running.locks.Counts()
				has = counts.Parts == 1 && counts.Commits == 1
			})
			return has
		})
		engine := x.stop(3)
		x.ask(1, finishCall(part, true))
		x.copy(1, 2)
		child := x.end(1, 2)[homeHash>>31]
		x.stop(1)
		x.stop(2)
		x.start(3, engine.ProcessCrash())
		x.sealChild(child)
		x.forceFromParent(child, 1)

		x.check(child)
		if got := x.callChild(3, child, getCall(key)); string(got.GetGet().GetValue()) != "old" {
			t.Errorf("the part's key: %v", got)
		}
		if got := x.callChild(3, child, openTxnsCall()).GetOpenTxns(); got.GetParts() != 0 || got.GetCommits() != 1 {
			t.Errorf("the child has %v", got)
		}
	})
}

// Every part here commits, so a read that begins after a prepare must see its write. A missed release
// would leave a request waiting for an hour.
func TestConcurrentReadsAndWritesNeitherPassNorMissALock(t *testing.T) {
	c, first := newLockedCluster(t, 0)
	c.ask(1, finishCall(first, true))
	var prepared atomic.Uint64
	var over atomic.Bool
	var clients sync.WaitGroup
	defer clients.Wait()
	defer over.Store(true)
	leader := c.leader()
	clients.Go(func() {
		for !over.Load() {
			want := prepared.Load()
			got := c.call(leader, 1, getCall("counter")).GetGet()
			if number, _ := strconv.ParseUint(string(got.GetValue()), 10, 64); got != nil && number < want {
				t.Errorf("read %d after the prepare of %d", number, want)
			}
		}
	})
	clients.Go(func() {
		for !over.Load() {
			c.call(leader, 1, putCall("k", "plain"))
		}
	})
	for number := uint16(2); number < 100; number++ {
		a, txn := attemptAt(number, uint64(time.Now().UnixMilli())), puts("counter", "k")
		txn.ThenOps[0].GetWrite().GetPut().Value = fmt.Append(nil, number)
		if c.call(c.leader(), 1, prepareCall(a, txn)).GetError() == nil { // the held put may refuse it
			prepared.Store(uint64(number))
		}
		c.ask(1, finishCall(a, true))
	}
	if prepared.Load() == 0 {
		t.Error("no part was prepared")
	}
}
