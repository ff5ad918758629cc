package etcd_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/etcd"
)

var deleteAll = etcd.Op{Kind: etcd.Delete, Span: allKeys}

func comparingAll(target etcd.Target, then ...etcd.Op) etcd.Command {
	c := transact(then...)
	c.Txn.If = []etcd.Compare{{Span: allKeys, Target: target, Relation: etcd.NotEqual, Number: -1, Value: []byte("x")}}
	return c
}

// newLeasedEtcd has keys of lease 1, which expires in a minute. Lease 2 has none, and lasts for ten.
func newLeasedEtcd(t *testing.T, keys int) *shard {
	s := newEtcd(t)
	s.must(etcd.Command{Kind: etcd.Grant, Lease: 1, TTL: 60})
	s.must(etcd.Command{Kind: etcd.Grant, Lease: 2, TTL: 600})
	s.fill(keys, 6, 1)
	return s
}

func (s *shard) count(revision int64) int {
	keys, intact := s.read(allKeys, etcd.After(revision), nil)
	if !intact {
		s.t.Fatalf("a read at revision %d lacks a record", revision)
	}
	return len(keys)
}

// beginWrites returns when the command has its outcome.
func (s *shard) beginWrites(c etcd.Command) {
	s.t.Helper()
	out := s.sendOnce(c)
	for out.Refusal == etcd.Unfinished {
		out = s.sendOnce(c)
	}
	if !out.Pending {
		s.t.Fatalf("the command gets %+v", out)
	}
}

// A record that a walk passes costs about a tenth of one that is read or written.
func TestNoEntryOfLongWorkTouchesManyRecords(t *testing.T) {
	const keys, most = 20_000, 4000
	for name, work := range map[string]func(*shard){
		"a deletion":             func(s *shard) { s.must(transact(deleteAll)) },
		"a comparison":           func(s *shard) { s.must(comparingAll(etcd.TargetMod, deleteAll)) },
		"a comparison of values": func(s *shard) { s.must(comparingAll(etcd.TargetValue, deleteAll)) },
		"a revocation":           func(s *shard) { s.must(etcd.Command{Kind: etcd.Revoke, Lease: 1}) },
		"an expiry":              func(s *shard) { s.wait(2 * minute) },
	} {
		s := newLeasedEtcd(t, keys)
		revision := s.head().Revision
		s.largest = 0
		work(s)
		if head := s.head(); head.Revision != revision+1 || len(s.events(head.Revision)) != keys || s.count(head.Revision) != 0 {
			t.Errorf("%s leaves the head %+v, with %d events", name, head, len(s.events(head.Revision)))
		}
		s.wait(2 * hour)
		if s.largest > most {
			t.Errorf("an entry of %s, or of its trimming, touches %d records", name, s.largest)
		}
	}
}

func TestWritersThatOutrunTrimmingMakeNoStepLong(t *testing.T) {
	s := newEtcd(t)
	s.fill(8000, 6, 0)
	s.fill(8000, 6, 0)
	s.must(etcd.Command{Kind: etcd.Compact, Revision: s.head().Revision})
	s.reapNext(s.nowMs + minute)
	s.largest = 0
	for range 200 {
		s.fill(100, 6, 0)
	}
	if s.wait(2 * hour); s.largest > 3000 {
		t.Errorf("a step touches %d records", s.largest)
	}
}

func TestDuringDividedWorkOnlyOtherChangesWait(t *testing.T) {
	defer threshold.UseTiny()()
	s := newLeasedEtcd(t, 9)
	revision := s.head().Revision
	s.beginWrites(etcd.Command{Kind: etcd.Revoke, Lease: 1})
	for _, c := range []struct {
		etcd.Command
		want etcd.Refusal
	}{
		{transact(put("k", nil, 0)), etcd.Busy},
		{etcd.Command{Kind: etcd.Revoke, Lease: 2}, etcd.Busy},
		{etcd.Command{Kind: etcd.Compact, Revision: revision}, etcd.Busy},
		{etcd.Command{Kind: etcd.Renew, Lease: 1}, etcd.LeaseNotFound},
		{etcd.Command{Kind: etcd.Renew, Lease: 2}, 0},
		{etcd.Command{Kind: etcd.Grant, Lease: 3}, 0},
	} {
		if out := s.sendOnce(c.Command); out.Refusal != c.want || out.Revision != revision {
			t.Errorf("%+v gets %+v", c, out)
		}
	}
	if got := s.count(revision); got != 9 {
		t.Errorf("a read finds %d keys", got)
	}
}

func TestATimerFinishesTheWritesOfASilentSenderAndDropsItsSurvey(t *testing.T) {
	defer threshold.UseTiny()()
	s := newLeasedEtcd(t, 9)
	if out := s.sendOnce(transact(deleteAll)); out.Refusal != etcd.Unfinished || s.sendOnce(comparingAll(etcd.TargetMod)).Refusal != etcd.Busy {
		t.Fatalf("the first step gets %+v, and another Txn does not wait", out)
	}
	if s.wait(3 * second); s.head().Divided || s.count(s.head().Revision) != 9 {
		t.Fatalf("the survey has left the head %+v", s.head())
	}
	s.beginWrites(transact(deleteAll, put("k", nil, 0)))
	if s.wait(3 * second); s.head().Divided || s.count(s.head().Revision) != 1 {
		t.Errorf("the writes have left the head %+v", s.head())
	}
}

func TestWaitingWritesPassBetweenTwoLongOnes(t *testing.T) {
	defer threshold.UseTiny()()
	s := newLeasedEtcd(t, 9)
	long := comparingAll(etcd.TargetMod)
	for s.sendOnce(long).Refusal == etcd.Unfinished {
		s.nowMs += 100
	}
	if again, small := s.sendOnce(long), s.sendOnce(transact(put("k", nil, 0))); again.Refusal != etcd.Busy || small.Refusal != 0 {
		t.Errorf("the long Txn gets %+v, and the put %+v", again, small)
	}
	if s.nowMs += 100; s.sendOnce(long).Refusal != etcd.Unfinished {
		t.Error("the rest does not end")
	}
}

func TestALeaseThatExpiresDuringDividedWorkEndsAfterIt(t *testing.T) {
	defer threshold.UseTiny()()
	s := newLeasedEtcd(t, 9)
	s.must(transact(put("k", nil, 2)))
	s.wait(minute - 1)
	revision := s.head().Revision
	s.beginWrites(transact(etcd.Op{Kind: etcd.Delete, Span: etcd.Span{Key: []byte("000004"), End: []byte("a")}}))
	s.wait(4 * second)
	if got := []int{s.count(revision), s.count(revision + 1), s.count(revision + 2)}; !slices.Equal(got, []int{10, 5, 1}) {
		t.Errorf("the revisions have %v keys", got)
	}
}

func TestAJumpOrSkipNeverShowsAPartOfDividedWrites(t *testing.T) {
	defer threshold.UseTiny()()
	for name, disturb := range map[string]func(*shard){
		"a recovery":       func(s *shard) { s.recoveries++ },
		"a restore":        func(s *shard) { s.restore(maps.Clone(s.records)) },
		"a cold start":     func(s *shard) { s.coldStart = s.version },
		"a requested jump": func(s *shard) { s.must(etcd.Command{Kind: etcd.Jump}) },
	} {
		for _, waitMs := range []uint64{0, 3 * second} {
			s := newLeasedEtcd(t, 9)
			s.beginWrites(transact(deleteAll, put("k", nil, 0)))
			disturb(s)
			s.wait(waitMs)
			if revision := s.must(etcd.Command{}).Revision; revision < 1000 || s.head().Divided || s.count(revision) != 1 {
				t.Errorf("%s leaves the head %+v, and %d keys", name, s.head(), s.count(revision))
			}
		}
	}
}

func TestABackupWithDividedWorkWaitsForItsLevel(t *testing.T) {
	defer threshold.UseTiny()()
	s := newLeasedEtcd(t, 9)
	s.beginWrites(transact(deleteAll))
	s.restore(maps.Clone(s.records))
	s.level = level.DividedEtcds - 1
	s.expectRefusal(etcd.Command{}, etcd.Damaged)
	s.level = level.DividedEtcds
	if got := s.count(s.must(etcd.Command{}).Revision); got != 0 {
		t.Errorf("%d keys are left", got)
	}
}

func TestDamageEndsDividedWritesAndNotTheEtcd(t *testing.T) {
	defer threshold.UseTiny()()
	for _, victim := range [][]byte{prefix.Progress(), prefix.Operations(), prefix.Lease(1), prefix.Entry([]byte("000007"))} {
		s := newLeasedEtcd(t, 9)
		s.beginWrites(transact(deleteAll))
		must(0, s.store(victim, []byte("damaged"), 0))
		out := s.sendOnce(etcd.Command{})
		for out.Pending {
			out = s.sendOnce(etcd.Command{})
		}
		if out.Refusal != etcd.Damaged {
			t.Errorf("with a damaged %q, the sender gets %+v", victim, out)
		}
		s.must(transact(put("k", nil, 0)))
	}
}

func TestLongTxnsDoNotKeepAnExpiredLeaseAlive(t *testing.T) {
	defer threshold.UseTiny()()
	s := newLeasedEtcd(t, 9)
	long := comparingAll(etcd.TargetMod)
	s.wait(minute - 50)
	for range 2 * second {
		// The next Txn begins as soon as it may, before the timers of that millisecond.
		s.nowMs++
		if s.sendOnce(long).Refusal == 0 {
			s.sendOnce(long)
		}
		s.wait(0)
		if s.count(s.head().Revision) == 0 {
			return
		}
	}
	t.Error("the lease has kept its keys")
}

func TestLaterWorkKeepsTheRevisionThatDamageHasEnded(t *testing.T) {
	defer threshold.UseTiny()()
	s := newLeasedEtcd(t, 9)
	s.beginWrites(transact(deleteAll))
	must(0, s.store(prefix.Operations(), []byte("damaged"), 0))
	s.wait(5 * second)
	damaged := s.head().Revision
	later := s.must(transact(deleteAll)).Revision
	progress := s.records[string(prefix.Progress())].Value
	if etcd.CheckComplete(progress, damaged) == nil || etcd.CheckComplete(progress, later) != nil {
		t.Errorf("after revisions %d and %d, the progress is %x", damaged, later, progress)
	}
}
