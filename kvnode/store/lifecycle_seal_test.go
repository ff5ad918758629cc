package store

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// The tests stand in the place of the placement driver here.

func (c *cluster) instruct(id ident.StoreID, promised *metapb.Shard, step any) {
	instr := &pdpb.Order{Shard: promised}
	switch step := step.(type) {
	case *pdpb.Seal:
		instr.Step = &pdpb.Order_Seal{Seal: step}
	case *pdpb.Unseal:
		instr.Step = &pdpb.Order_Unseal{Unseal: step}
	case *pdpb.Form:
		instr.Step = &pdpb.Order_Form{Form: step}
	}
	c.stores[id].Execute(instr)
}

// seal ends a generation of shard 1 on stores and returns their reports.
func (c *cluster) seal(generation uint32, attempt uint64, ids ...ident.StoreID) []*pdpb.ReplicaReport {
	c.t.Helper()
	var reports []*pdpb.ReplicaReport
	for _, id := range ids {
		c.eventually(fmt.Sprint("store ", id, " is sealed"), func() bool {
			c.instruct(id, &metapb.Shard{Id: 1, Version: 1, Generation: generation}, &pdpb.Seal{Generation: generation, Attempt: attempt})
			s := c.report(id).GetSealed()
			return s.GetGeneration() == generation && s.GetAttempt() == attempt
		})
		reports = append(reports, c.report(id))
	}
	return reports
}

// formation starts a generation at the newest reported state. Absent stores keep their IDs.
func (c *cluster) formation(generation uint32, attempt uint64, reports []*pdpb.ReplicaReport, absent ...ident.StoreID) *metapb.Shard {
	base := slices.MaxFunc(reports, func(a, b *pdpb.ReplicaReport) int { return cmp.Compare(a.Applied, b.Applied) })
	f := &metapb.Formation{
		Generation: generation, BaseIndex: base.Applied, BaseTerm: base.Sealed.AppliedTerm,
		Source: uint64(ident.PeerID(base.Peer).Store()),
	}
	for _, r := range reports {
		f.Members = append(f.Members, &metapb.Peer{Id: r.Peer, Store: uint64(ident.PeerID(r.Peer).Store())})
	}
	for _, id := range absent {
		f.Members = append(f.Members, &metapb.Peer{Id: c.report(id).Peer, Store: uint64(id)})
	}
	return &metapb.Shard{Id: 1, Version: 1, Generation: generation, Formation: f, Seal: &metapb.Seal{Attempt: attempt}}
}

// recoverShard repeats Form until every store votes in the new generation.
func (c *cluster) recoverShard(promised *metapb.Shard) {
	c.t.Helper()
	c.eventually(fmt.Sprint("all act in generation ", promised.Generation), func() bool {
		acting := 0
		for id := range c.stores {
			c.instruct(id, promised, &pdpb.Form{})
			if r := c.report(id); r.GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING && r.Epoch.Generation == promised.Generation {
				acting++
			}
		}
		return acting == len(c.stores)
	})
	c.generation = promised.Generation
	c.awaitVoters()
}

func TestSealedReplicaReportsAndStaysStopped(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(5)
		// The other two stores can commit the writes before store 1 has heard of a leader.
		c.eventually("store 1 has applied the writes", func() bool { return c.report(1).Applied > 5 })
		former := c.report(1).Peer
		reports := c.seal(1, 1, 1, 2, 3)
		if reports[0].Peer <= former || reports[0].Applied == 0 || reports[0].Sealed.EpochTerm != reports[0].Sealed.AppliedTerm || len(reports[0].Peers) != 3 {
			t.Errorf("it tells %v", reports[0])
		}
		if a := c.call(1, 1, getCall("key0")); a.GetError().GetReason() != kvpb.Reason_REASON_NO_SHARD {
			t.Errorf("a sealed shard answers %v", a)
		}
		c.restart(1)
		if again := c.report(1); !proto.Equal(again, reports[0]) {
			t.Errorf("after a restart it tells %v, before %v", again, reports[0])
		}
		// An old formation does not wake it, nor an instruction to seal a retired attempt.
		c.instruct(1, &metapb.Shard{Id: 1, Version: 1, Generation: 1, Formation: &metapb.Formation{
			Generation: 1, Members: []*metapb.Peer{{Id: reports[0].Peer, Store: 1}},
		}}, &pdpb.Form{})
		c.instruct(1, &metapb.Shard{Id: 1, Version: 1, Generation: 1}, &pdpb.Seal{Generation: 1})
		c.instruct(1, &metapb.Shard{Id: 1, Version: 1, Generation: 1}, &pdpb.Unseal{Attempt: 0})
		c.restart(1)
		if again := c.report(1); !proto.Equal(again, reports[0]) {
			t.Errorf("after old instructions it tells %v", again)
		}
	})
}

// One store applies and acknowledges a write, then all lose their logs. Recovery must start
// from that store's state.
func TestRecoveryPreservesAWriteAppliedByOneStore(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(5)
		c.eventually("all have applied", func() bool {
			return c.report(1).Applied == c.report(2).Applied && c.report(2).Applied == c.report(3).Applied
		})
		leader := c.leader()
		others := slices.DeleteFunc([]ident.StoreID{1, 2, 3}, func(id ident.StoreID) bool { return id == leader })
		// Only the leader will apply: the others' appliers are held up.
		for _, id := range others {
			c.cutCommits(id)
		}
		c.ask(1, putCall("last", "v"))
		for id := range c.stores {
			c.loseLog(id)
		}
		c.mu.Lock()
		c.cut = nil
		c.mu.Unlock()
		reports := c.seal(1, 1, 1, 2, 3)
		if reports[leader-1].Applied <= reports[others[0]-1].Applied {
			t.Fatalf("the setup failed: %v", reports)
		}
		c.recoverShard(c.formation(2, 1, reports))
		c.expect(5)
		if a := c.ask(1, getCall("last")); string(a.GetGet().GetValue()) != "v" {
			t.Errorf("last: %v", a)
		}
		c.ask(1, putCall("later", "v"))
		c.restart(1)
		c.expect(5)
	})
}

// cutCommits lets a store hear of no commit any more.
func (c *cluster) cutCommits(id ident.StoreID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cut == nil {
		c.cut = map[ident.StoreID]uint64{}
	}
	c.cut[id] = c.report(id).Commit
}

// limitCommit takes from a message what would let a store commit more than it may.
func (c *cluster) limitCommit(to ident.StoreID, e *transport.Envelope) {
	if limit, cut := c.cut[to]; cut && e.Message.Commit > limit {
		e.Message.Commit = limit
		if e.Message.Type == raftpb.MsgHeartbeat {
			e.Message.LogTerm = 0 // that of the entry at Commit
		}
	}
}

func TestStoreThatMissedRecoveryGetsASnapshot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(5)
		c.loseLog(1)
		c.loseLog(2)
		promised := c.formation(2, 1, c.seal(1, 1, 1, 2), 3)
		c.recoverShard(promised)
		c.write(10)
		c.expect(10)
	})
}

// Only one store starts the generation, so it applies no entry that would tell it the time.
func TestRecoveredReplicaServesStaleReadsAtOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(1)
		promised := c.formation(2, 1, c.seal(1, 1, 1, 2, 3))
		source := ident.StoreID(promised.Formation.Source)
		c.eventually("the source runs", func() bool {
			c.instruct(source, promised, &pdpb.Form{})
			return c.report(source).GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING
		})
		c.generation = promised.Generation
		get := getCall("key0")
		get.GetGet().Stale = &kvpb.Stale{MaxAgeMs: 3_600_000}
		if resp := c.call(source, 1, get); !resp.GetGet().GetFound() {
			t.Errorf("a stale read returns %v", resp)
		}
	})
}

func TestUnsealRestartsTheReplica(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(5)
		reports := c.seal(1, 4, 1)
		c.eventually("it acts", func() bool {
			c.instruct(1, &metapb.Shard{Id: 1, Version: 1, Generation: 1}, &pdpb.Unseal{Attempt: 4})
			return c.report(1).GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING
		})
		if got := c.report(1).Peer; got != reports[0].Peer {
			t.Errorf("it acts as %v, and told %v", ident.PeerID(got), ident.PeerID(reports[0].Peer))
		}
		c.awaitVoters()
		c.expect(5)
	})
}

func TestEveryRequestIsAnsweredWhenAReplicaIsSealed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(1)
		var open sync.WaitGroup
		for range 500 {
			for _, s := range c.stores {
				for _, call := range []*kvpb.Request{putCall("k", "v"), getCall("k")} {
					call.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
					open.Add(1)
					s.Submit(&Request{Call: call, Respond: func(*Request, *kvpb.Response) { open.Done() }})
				}
			}
		}
		c.seal(1, 1, 1, 2, 3)
		open.Wait()
	})
}

func TestSealReportsASuspectDisk(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(5)
		c.config = func(config *Config) { config.Suspect = fmt.Errorf("it lost a batch") }
		c.stop(2) // so that store 1 cannot rejoin
		c.restart(1)
		c.config = func(*Config) {}
		c.restart(1) // the mark beside the database says nothing any more
		if report := c.seal(1, 1, 1)[0]; report.Sealed.Suspect == "" {
			t.Errorf("it tells %v", report)
		}
	})
}

// A store crashes between publishing and recording a vote. The next boot may resend the vote,
// so it records it first.
func TestPublishedVoteIsRecordedAfterRestart(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.write(1)
		id := c.leader() // a leader has voted; a follower may have missed the election
		e := c.stop(id)
		b := e.NewBatch()
		voted := c.vote(e)
		localspace.PutVote(b, 1, &localpb.Vote{Peer: voted.Peer, Term: 1, Vote: 9, MaxTerm: 1})
		c.must(e.Commit(b, true))
		b.Release()
		c.start(id, e.ProcessCrash())
		if got := c.vote(c.parts[id].engine); got.GetMaxTerm() < voted.Term {
			t.Errorf("recorded is %v, voted was %v", got, voted)
		}
	})
}

// vote is the record of the vote of shard 1.
func (c *cluster) vote(e *mem.Engine) *localpb.Vote {
	c.t.Helper()
	v := &localpb.Vote{}
	view, err := e.View(0)
	c.must(err)
	defer view.Release()
	value, ok, err := view.Get(binary.BigEndian.AppendUint64([]byte("vote/"), 1))
	c.must(err)
	if !ok {
		c.t.Fatal("no vote is recorded")
	}
	c.must(proto.Unmarshal(value, v))
	return v
}

// A committed write is queued for the applier when the replica is sealed. It will be
// acknowledged, so the report must include it.
func TestSealReportIncludesQueuedApplies(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 64<<20, 8<<20)
		a.put(1, "k", 1)
		for range 20 { // the applier does not run
			a.driver.Work(0)
			a.driver.Record()
		}
		if a.answered["k"] != nil || !a.appliers[0].jobs.waiting() {
			t.Fatal("the setup failed")
		}
		a.Execute(&pdpb.Order{
			Shard: &metapb.Shard{Id: 1, Version: 1, Generation: 1},
			Step:  &pdpb.Order_Seal{Seal: &pdpb.Seal{Generation: 1, Attempt: 1}},
		})
		for range 20 {
			a.driver.Work(0)
			a.driver.Record()
			for _, r := range a.Report() {
				if r.State == pdpb.ReplicaState_REPLICA_STATE_SEALED {
					t.Fatalf("it tells before its applier has finished: %v", r)
				}
			}
		}
		a.runUntilIdle()
		report := a.Report()[0]
		if a.answered["k"].GetPut() == nil || report.Sealed == nil {
			t.Fatalf("answered %v, told %v", a.answered["k"], report)
		}
		if state, err := a.loadState(1); err != nil || report.Applied != state.Applied.Index {
			t.Errorf("it tells %d, and has applied %d: %v", report.Applied, state.Applied.Index, err)
		}
	})
}

// A replica is sealed before Raft accepts its staged snapshot. The slot must be released, or
// the store would refuse even the snapshot that starts the next generation.
func TestSealReleasesAStagedSnapshot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := newSingleStore(t, 1, 64<<20, 8<<20)
		h := a.replicas[1].running
		id := h.raft.Identity()
		space, err := a.config.Engine.CreateSpace()
		if err != nil {
			t.Fatal(err)
		}
		ended := false
		r := &incomingSnapshot{store: a.Store, replica: h, space: space, done: func(bool) { ended = true }, header: snapshot.Header{
			Shard: 1, Generation: id.Generation, From: ident.NewPeerID(2, 1, 1), To: id.Peer,
			Message: raftmsg.Message{
				Type: raftpb.MsgSnap, From: uint64(ident.NewPeerID(2, 1, 1)), To: uint64(id.Peer), Term: h.raft.Term(),
				Snapshot: &raftmsg.Snapshot{Metadata: raftmsg.SnapshotMetadata{Index: 1000, Term: h.raft.Term()}},
			},
		}}
		a.replicas[1].incoming, a.incomingCount = r, 1
		a.workers[0].inbox.post(snapshotStaged{r})
		a.Execute(&pdpb.Order{
			Shard: &metapb.Shard{Id: 1, Version: 1, Generation: 1},
			Step:  &pdpb.Order_Seal{Seal: &pdpb.Seal{Generation: 1, Attempt: 1}},
		})
		a.runUntilIdle()
		if report := a.Report()[0]; report.Sealed == nil {
			t.Fatalf("it is not sealed: %v", report)
		}
		if a.incomingCount > 0 || !ended {
			t.Errorf("%d states are on their way in, and the sender was told of its end: %v", a.incomingCount, ended)
		}
	})
}

// waiting reports whether something is in the mailbox.
func (m *mailbox[T]) waiting() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.items) > 0
}
