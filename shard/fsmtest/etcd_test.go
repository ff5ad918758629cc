package fsmtest

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

var shop = etcd.Prefix(keyspace.EtcdPrefix("shop"))

// etcdScene is a shard with one new etcd.
type etcdScene struct {
	*Shard
	t     *testing.T
	nowMs uint64
}

func newEtcdScene(t *testing.T) *etcdScene {
	s := &etcdScene{Shard: New(), t: t, nowMs: 1_000_000}
	s.run(etcd.Command{Kind: etcd.Create})
	t.Cleanup(func() {
		if err := CheckCounters(s.view); err != nil {
			t.Error(err)
		}
	})
	return s
}

func etcdPut(key string, lease int64) etcd.Command {
	return etcd.Command{Kind: etcd.Transact, Txn: etcd.Txn{Then: []etcd.Op{{Kind: etcd.Put, Span: etcd.Span{Key: []byte(key)}, Lease: lease}}}}
}

func (s *etcdScene) send(c etcd.Command) *kvpb.Response {
	return s.Do(write.Etcd(shop.Head(), c.Encode(), 0), s.nowMs)
}

func (s *etcdScene) run(c etcd.Command) etcd.Outcome {
	s.t.Helper()
	response := s.send(c)
	out, err := etcd.DecodeOutcome(response.GetGeneric().GetText())
	if err != nil || out.Refusal != 0 || response.GetGeneric().Version != s.record(shop.Head()).Version {
		s.t.Fatalf("%+v got %v: %+v, %v", c, response, out, err)
	}
	return out
}

func (s *etcdScene) revision() int64 {
	s.t.Helper()
	return s.run(etcd.Command{}).Revision
}

func (s *etcdScene) pass(ms uint64) {
	s.nowMs += ms
	s.ReapUntil(s.nowMs)
}

func (s *etcdScene) hasLease(id int64) bool { return s.record(shop.Lease(id)) != nil }

func (s *etcdScene) setMode(kind command.ModeKind, epoch uint64) {
	s.Apply(command.Command{Kind: command.SetMode, Value: command.Mode{Kind: kind, Epoch: epoch}.AppendTo(nil)}, s.nowMs)
}

func (s *etcdScene) setGate(namespace string, kind command.GateKind, epoch uint64) {
	s.t.Helper()
	g := command.Gate{Prefix: string(keyspace.Namespace{Name: namespace}.Prefix()), Kind: kind, Epoch: epoch}
	state := s.machine.State()
	if out := s.Apply(command.Command{Kind: command.SetGate, Value: []byte(g.Encode()), Number: int64(state.Version() + 1000)}, s.nowMs); !out.Applied {
		s.t.Fatalf("the gate got %+v", out)
	}
}

func TestTheRetryOfAnEtcdsCommandGetsTheFirstOutcome(t *testing.T) {
	s, put := newEtcdScene(t), etcdPut("k", 0)
	r := write.Etcd(shop.Head(), put.Encode(), 0)
	r.Session = &kvpb.Session{Client: 1, Sequence: 1, FirstSentMs: s.nowMs}
	first := s.Do(r, s.nowMs).GetGeneric()
	s.run(put)
	if again := s.Do(r, s.nowMs).GetGeneric(); len(first.GetText()) == 0 || !proto.Equal(again, first) || s.revision() != 3 {
		t.Errorf("the attempts got %v and %v, and the revision is %d", first, again, s.revision())
	}
}

func TestAMalformedCommandOfAnEtcdIsRefusedAndStopsNoReplica(t *testing.T) {
	s, nothing := newEtcdScene(t), etcd.Command{}
	for _, r := range []*kvpb.Request{write.Etcd(shop.Head(), []byte("\xff"), 0), write.Etcd(shop.Lease(1), nothing.Encode(), 0)} {
		if out, err := etcd.DecodeOutcome(s.Do(r, s.nowMs).GetGeneric().GetText()); err != nil || out.Refusal != etcd.Malformed {
			t.Errorf("%v got %+v, %v", r, out, err)
		}
	}
}

func TestAnEtcdNeedsItsLevel(t *testing.T) {
	s := &etcdScene{Shard: newShard(1, fsm.NewState(1, past.Etcd-1, 0))}
	if got := s.send(etcd.Command{Kind: etcd.Create}).GetError(); got.GetReason() != kvpb.Reason_REASON_UNIMPLEMENTED {
		t.Errorf("got %v", got)
	}
	s.Apply(command.Command{Kind: command.Put, Key: shop.Entry([]byte("k"))}, 1)
	if out := s.Apply(fsm.Evict(shop.Entry([]byte("k")), s.record(shop.Entry([]byte("k"))).Version), 1); !out.Applied {
		t.Error("below the level, such a key must be evicted as a released build does")
	}
}

func TestOnlyARecoveryMakesAnEtcdJump(t *testing.T) {
	s := newEtcdScene(t)
	s.setGate("wiki", command.GateClosed, 1)
	s.Shard = s.child(2, partition.Whole)
	if got := s.run(etcdPut("k", 0)).Revision; got != 2 {
		t.Errorf("a neighbour's gate and a split lead to revision %d", got)
	}
	s.Recover()
	jumped := s.revision()
	if again := s.revision(); jumped < 1<<30 || again != jumped {
		t.Errorf("a recovery leads to revision %d, and then to %d", jumped, again)
	}
}

func TestATimerRevokesItsLeaseUnlessItWasRenewed(t *testing.T) {
	s := newEtcdScene(t)
	s.run(etcd.Command{Kind: etcd.Grant, Lease: 7, TTL: 2})
	s.run(etcdPut("k", 7))
	stale := fsm.Reap(shop.Timer(7), s.record(shop.Timer(7)).Version)
	s.Apply(stale, s.nowMs+1999)
	s.nowMs += 2000
	s.run(etcd.Command{Kind: etcd.Renew, Lease: 7})
	s.Apply(stale, s.nowMs)
	if s.pass(1999); !s.hasLease(7) {
		t.Fatal("the lease has ended early")
	}
	if s.pass(1); s.hasLease(7) || s.revision() != 3 {
		t.Errorf("the lease has outlived its TTL, or the revision %d is wrong", s.revision())
	}
}

func TestALeaseEndsAlthoughItsKeysAreMoreWorkThanABatchMayDo(t *testing.T) {
	if testing.Short() {
		t.Skip("it writes 30,000 keys")
	}
	s := newEtcdScene(t)
	s.run(etcd.Command{Kind: etcd.Grant, Lease: 7, TTL: 2})
	c := etcd.Command{Kind: etcd.Transact}
	for i := range 30_000 {
		c.Txn.Then = append(c.Txn.Then, etcdPut(fmt.Sprint(i), 7).Txn.Then...)
	}
	s.run(c)
	s.pass(2000)
	for range 300 { // Timers finish the puts, and then delete the keys, both in steps (E21).
		s.pass(20)
	}
	if s.hasLease(7) {
		t.Error("the lease has outlived its TTL")
	}
}

func TestAnEtcdThatTakesNoWritesKeepsItsLeases(t *testing.T) {
	for name, c := range map[string]struct {
		set        func(s *etcdScene, closed bool, epoch uint64)
		put, empty kvpb.Reason
	}{
		"read-only": {put: kvpb.Reason_REASON_READ_ONLY, set: func(s *etcdScene, closed bool, epoch uint64) {
			s.setMode(map[bool]command.ModeKind{true: command.ReadOnly}[closed], epoch)
		}},
		"behind a gate": {put: kvpb.Reason_REASON_BUSY, empty: kvpb.Reason_REASON_BUSY, set: func(s *etcdScene, closed bool, epoch uint64) {
			s.setGate("shop", map[bool]command.GateKind{true: command.GateClosed}[closed], epoch)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newEtcdScene(t)
			s.run(etcd.Command{Kind: etcd.Grant, Lease: 7, TTL: 2})
			c.set(s, true, 1)
			s.pass(60_000)
			put, empty := s.send(etcdPut("k", 0)).GetError(), s.send(etcd.Command{}).GetError()
			if put.GetReason() != c.put || empty.GetReason() != c.empty || !s.hasLease(7) {
				t.Errorf("a put gets %v, the empty command %v, and the lease exists: %v", put, empty, s.hasLease(7))
			}
			c.set(s, false, 2)
			if s.pass(10_000); s.hasLease(7) || s.revision() != 1 {
				t.Errorf("afterwards the lease exists: %v, and the revision is %d", s.hasLease(7), s.revision())
			}
		})
	}
}

func TestNoEtcdJumpsInAReadOnlyShardOrAnswersInAStandby(t *testing.T) {
	s := newEtcdScene(t)
	s.setMode(command.Standby, 1)
	if got := s.send(etcd.Command{}).GetError(); got.GetReason() != kvpb.Reason_REASON_READ_ONLY {
		t.Errorf("a standby answers %v", got)
	}
	s.setMode(command.ReadOnly, 2)
	s.Recover()
	before := s.machine.State().Sequence
	if got := s.send(etcd.Command{}).GetError(); got.GetReason() != kvpb.Reason_REASON_READ_ONLY || s.machine.State().Sequence != before {
		t.Errorf("got %v, and %d writes", got, s.machine.State().Sequence-before)
	}
}

func TestEvictionLeavesTheRecordsOfAnEtcd(t *testing.T) {
	s := newEtcdScene(t)
	if out := s.Apply(fsm.Evict(shop.Head(), s.record(shop.Head()).Version), s.nowMs); out.Applied || s.revision() != 1 {
		t.Errorf("got %+v", out)
	}
}

func TestEvictionTakesTheKeysOfAPlainNamespaceThatLookLikeAnEtcds(t *testing.T) {
	s, wiki := newEtcdScene(t), etcd.Prefix(keyspace.EtcdPrefix("wiki"))
	for _, key := range [][]byte{wiki.Entry([]byte("k")), wiki.Head()} {
		s.Apply(command.Command{Kind: command.Put, Key: key, Value: []byte("plain")}, s.nowMs)
		if out := s.Apply(fsm.Evict(key, s.record(key).Version), s.nowMs); !out.Applied {
			t.Errorf("%q gets %+v", key, out)
		}
	}
}

func TestAPromotionMakesAnEtcdJumpAlthoughItsHeadWasNotWritten(t *testing.T) {
	s := newEtcdScene(t)
	s.run(etcd.Command{Kind: etcd.Grant, Lease: 7, TTL: 2})
	s.setMode(command.ReadOnly, 1)
	s.setMode(command.Standby, 2)
	s.Apply(command.Command{Kind: command.Delete, Key: shop.Timer(7), WriterEpoch: 2}, s.nowMs)
	s.setMode(command.ReadWrite, 3)
	s.Shard = s.child(2, partition.Whole)
	if got := s.revision(); got < 1<<30 || s.machine.Recoveries() != 0 {
		t.Errorf("the revision is %d, after %d recoveries", got, s.machine.Recoveries())
	}
	if s.pass(2000); s.hasLease(7) {
		t.Error("the lease has outlived its TTL")
	}
}

// The manual's number of updates between two deltas is 64 MiB divided by this bound.
func TestAnUpdateOfAnEtcdAddsLittleToTheShardsHistory(t *testing.T) {
	for _, size := range []int{20, 200, 2048} {
		s, put := newEtcdScene(t), etcdPut("/registry/leases/kube-node-lease/worker-000123", 0)
		put.Txn.Then[0].Value = make([]byte, size)
		s.Apply(command.Command{Kind: command.FeedSet, Number: 1}, s.nowMs)
		const updates = 200
		for range updates {
			s.run(put)
		}
		s.pass(2 * etcd.DefaultHistoryMs)
		history := s.machine.TakeHistory()
		if each := history.RecordedBytes() / updates; each == 0 || each > 190 {
			t.Errorf("an update of %d bytes and its trimming record %d bytes", size, each)
		}
	}
}

func TestALockOnAnyRecordHoldsBackAnEtcdsCommandsAndTimers(t *testing.T) {
	s := newEtcdScene(t)
	s.run(etcd.Command{Kind: etcd.Grant, Lease: 7, TTL: 2})
	step := &command.Step{Attempt: command.Attempt{ID: command.TxnID{1}, Limit: s.nowMs + 10_000}}
	read := []command.Command{{Kind: command.Read, Key: shop.Lease(7)}}
	s.Apply(command.Command{Kind: command.TxnPrepare, Atomic: true, Step: step, Writes: read, Number: 1}, s.nowMs)
	s.pass(2000)
	put := etcdPut("k", 0)
	if out := s.Apply(command.Command{Kind: command.Etcd, Key: shop.Head(), Value: put.Encode()}, s.nowMs); out.Refusal != effect.Locked || !s.hasLease(7) {
		t.Fatalf("the put got %+v, and the lease exists: %v", out, s.hasLease(7))
	}
	s.Apply(command.Command{Kind: command.TxnFinish, Step: step}, s.nowMs)
	if s.pass(1); s.hasLease(7) {
		t.Error("the lease has outlived the lock")
	}
}

func TestAFreezeDelaysTheEndOfALease(t *testing.T) {
	s := newEtcdScene(t)
	s.run(etcd.Command{Kind: etcd.Grant, Lease: 7, TTL: 2})
	s.Apply(command.Command{Kind: command.SetFreeze, Key: shop.Head(), Number: int64(command.BeginFreeze), FreezeID: 1}, s.nowMs)
	s.pass(2500)
	s.run(etcdPut("k", 7))
	if s.pass(command.FreezeLeaseMs); s.hasLease(7) {
		t.Error("the lease has outlived the freeze")
	}
}
