package etcd_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/etcd"
)

func update(key string, modRevision, lease int64, value []byte) etcd.Command {
	c := transact(put(key, value, lease))
	c.Txn.If = []etcd.Compare{{Span: etcd.Span{Key: []byte(key)}, Target: etcd.TargetMod, Number: modRevision}}
	c.Txn.Else = []etcd.Op{{Kind: etcd.Get, Span: etcd.Span{Key: []byte(key)}}}
	return c
}

func TestCommonCommandsTouchFewRecords(t *testing.T) {
	s := newEtcd(t)
	s.must(etcd.Command{Kind: etcd.Grant, Lease: 1, TTL: 60})
	s.must(transact(put("plain", nil, 0), put("leased", nil, 1)))
	for _, c := range []struct {
		name          string
		command       etcd.Command
		reads, writes int
	}{
		{"an update", update("plain", 2, 0, nil), 2, 3},
		{"an update with the same lease", update("leased", 2, 1, nil), 2, 3},
		{"a failed update", update("plain", 2, 0, nil), 2, 0},
		{"a creation with a lease", update("new", 0, 1, nil), 4, 5},
		{"a renewal", etcd.Command{Kind: etcd.Renew, Lease: 1}, 2, 1},
		{"an empty command", etcd.Command{}, 1, 0},
	} {
		s.reads, s.writes = 0, 0
		s.must(c.command)
		if s.reads != c.reads || s.writes != c.writes {
			t.Errorf("%s takes %d reads and %d writes, want %d and %d", c.name, s.reads, s.writes, c.reads, c.writes)
		}
	}
}

func BenchmarkUpdate(b *testing.B) {
	s, value := newEtcd(b), make([]byte, 2<<10)
	b.ReportAllocs()
	head, last := prefix.Head(), int64(0)
	for b.Loop() {
		delete(s.records, string(prefix.Change(etcd.Position{Revision: last})))
		last = must(etcd.Apply(s, head, new(update("key", last, 0, value)))).Revision
	}
}

func TestAnOldReadTakesFewHops(t *testing.T) {
	s := newEtcd(t)
	const changes = 10_000
	for i := range changes {
		s.must(transact(put("a", fmt.Append(nil, i+2), 0)))
	}
	latest, most := must(etcd.DecodeEntry(s.records[string(prefix.Entry([]byte("a")))].Value)), 0
	for revision := int64(2); revision < changes+2; revision++ {
		c, hops, _ := s.rewind(latest, etcd.After(revision))
		if c == nil || string(c.Value) != fmt.Sprint(revision) {
			t.Fatalf("a read at %d finds %+v", revision, c)
		}
		most = max(most, hops)
	}
	if most > 48+changes/4096 {
		t.Errorf("a read takes %d hops", most)
	}
}

// The leader reaps only once in 100 ms here. Steps of the usual size would then trim a quarter of the writes.
func TestTrimmingKeepsUpWithWriters(t *testing.T) {
	s := newEtcd(t)
	s.must(etcd.Command{Kind: etcd.SetHistory, HistoryMs: second})
	const keys, perTick, ticks = 100, 2000, 120
	most := 0
	for range ticks {
		for range perTick / keys {
			var ops []etcd.Op
			for i := range keys {
				ops = append(ops, put(fmt.Sprint(i), nil, 0))
			}
			s.must(transact(ops...))
		}
		s.nowMs += 100
		s.writes = 0
		s.reapNext(s.nowMs)
		if s.writes > 3*perTick {
			t.Fatalf("one step makes %d writes", s.writes)
		}
		most = max(most, len(s.records))
	}
	// The history, the pause between compactions, and up to two grace periods take a second each.
	if most > 50*perTick {
		t.Errorf("the etcd has grown to %d records", most)
	}
}

func TestAStepOfTrimmingIsBoundedByTheValuesThatItDeletes(t *testing.T) {
	s := newEtcd(t)
	for i := range 20 {
		s.must(transact(put(fmt.Sprint(i), make([]byte, 1<<20), 0)))
	}
	s.must(etcd.Command{Kind: etcd.Compact, Revision: s.must(transact(etcd.Op{Kind: etcd.Delete, Span: allKeys})).Revision})
	for before := len(s.records); s.reapNext(startMs + hour); before = len(s.records) {
		if deleted := before - len(s.records); deleted > 3 {
			t.Fatalf("one step has deleted %d records", deleted)
		}
	}
	if left := len(s.events(0)); left != 20 {
		t.Errorf("%d changes are left, want only the deletions", left)
	}
}

// A fault discards the writes of its entry, as a crash does. It must never turn into a refusal or a false comparison.
func TestAFaultOfTheStoreIsReturnedAndTheWorkResumes(t *testing.T) {
	defer threshold.UseTiny()()
	s := newEtcd(t)
	failEachCall := func(run func() error) {
		t.Helper()
		records, version := maps.Clone(s.records), s.version
		for n := 1; ; n++ {
			s.failIn = n
			err := run()
			if s.failIn > 0 && err == nil {
				s.failIn = 0
				return
			}
			if !errors.Is(err, errDisk) {
				t.Fatalf("call %d has failed, and the result is %v", n, err)
			}
			s.records, s.version = maps.Clone(records), version
		}
	}
	compared := transact(put("a", nil, 2), etcd.Op{Kind: etcd.Delete, Span: etcd.Span{Key: []byte("b"), End: []byte("d")}})
	compared.Txn.If = []etcd.Compare{{Span: allKeys, Target: etcd.TargetValue}}
	for _, c := range []etcd.Command{
		{Kind: etcd.Grant, Lease: 1},
		{Kind: etcd.Grant, Lease: 2},
		{Kind: etcd.Grant, Lease: 3},
		transact(put("a", nil, 1), put("b", nil, 1), put("c", nil, 0), put("d", nil, 3)), compared,
		{Kind: etcd.Revoke, Lease: 3},
		{Kind: etcd.Grant, Lease: 4},
		transact(put("e", nil, 0)),
		{Kind: etcd.Compact, Revision: 5},
		{},
	} {
		if c.Kind == etcd.Nothing {
			s.recoveries++
		}
		for out := (etcd.Outcome{Refusal: etcd.Unfinished}); out.Refusal == etcd.Unfinished || out.Pending; {
			if out.Pending {
				c = etcd.Command{}
			}
			failEachCall(func() (err error) {
				out, err = etcd.Apply(s, prefix.Head(), &c)
				return err
			})
		}
	}
	for key, dueMs := s.nextTimer(); key != ""; key, dueMs = s.nextTimer() {
		s.nowMs = dueMs
		failEachCall(func() error {
			_, err := etcd.Reap(s, []byte(key), 0)
			return err
		})
	}
	if got, want := (&conversation{shard: s}).list(), "d/a k/e p r5.0 r86400000001.0"; got != want {
		t.Errorf("the records are %s, want %s", got, want)
	}
}

func TestALeaseIsNotRevokedBeforeAJumpHasRestartedItsTimer(t *testing.T) {
	defer threshold.UseTiny()()
	s := newEtcd(t)
	for id := range int64(9) {
		s.must(etcd.Command{Kind: etcd.Grant, Lease: id + 1, TTL: 10})
	}
	s.nowMs += 10 * second
	s.recoveries++
	s.writes = 0
	s.must(etcd.Command{})
	if s.writes > 4 {
		t.Errorf("the jump has made %d writes", s.writes)
	}
	s.wait(9 * second)
	if len(s.records) != 1+2*9 {
		t.Errorf("the records are %s", (&conversation{shard: s}).list())
	}
}

func (s *shard) fill(keys, keyBytes int, lease int64) {
	var ops []etcd.Op
	for i := range keys {
		ops = append(ops, put(fmt.Sprintf("%0*d", keyBytes, i), nil, lease))
	}
	for part := range slices.Chunk(ops, 512) {
		s.must(transact(part...))
	}
}

func (s *shard) expectRefusal(c etcd.Command, want etcd.Refusal) {
	s.t.Helper()
	next := etcd.After(s.head().Revision)
	before, _ := s.change(next)
	got := s.send(c).Refusal
	if after, _ := s.change(next); got != want || after.At != before.At {
		s.t.Errorf("the refusal is %q with the change %v, want %q", got, after.At, want)
	}
}

func TestADeletionAndALeaseHaveBoundedKeys(t *testing.T) {
	if testing.Short() {
		t.Skip("writes 100,000 keys")
	}
	for _, size := range []struct{ keys, keyBytes int }{{etcd.MaxKeys, 6}, {etcd.MaxKeyBytes / 2048, 2048}} {
		s := newEtcd(t)
		s.must(etcd.Command{Kind: etcd.Grant, Lease: 1, TTL: 60})
		s.fill(size.keys, size.keyBytes, 1)
		s.expectRefusal(transact(put("x", nil, 1)), etcd.LeaseFull)
		s.must(transact(put(strings.Repeat("0", size.keyBytes), []byte("an update still works"), 1)))
		s.must(transact(put("x", nil, 0)))
		s.expectRefusal(transact(etcd.Op{Kind: etcd.Delete, Span: allKeys}), etcd.TooManyKeys)
		digits, x := etcd.Span{Key: []byte("0"), End: []byte("a")}, etcd.Span{Key: []byte("x")}
		s.expectRefusal(transact(etcd.Op{Kind: etcd.Delete, Span: x}, etcd.Op{Kind: etcd.Delete, Span: digits}), etcd.TooManyKeys)
		if out := s.must(etcd.Command{Kind: etcd.Revoke, Lease: 1}); int(out.Deleted[0]) != size.keys {
			t.Errorf("the revocation has deleted %d of %d keys", out.Deleted[0], size.keys)
		}
	}
}

func TestATxnReadsABoundedAmount(t *testing.T) {
	s := newEtcd(t)
	s.fill(1000, 1000, 0)
	s.must(transact(put("large", make([]byte, etcd.MaxValue), 0)))
	for _, c := range []etcd.Compare{
		{Span: allKeys, Relation: etcd.NotEqual},
		{Span: etcd.Span{Key: []byte("large")}, Target: etcd.TargetValue, Relation: etcd.NotEqual},
	} {
		s.must(etcd.Command{Kind: etcd.Transact, Txn: etcd.Txn{If: slices.Repeat([]etcd.Compare{c}, 30)}})
		s.expectRefusal(etcd.Command{Kind: etcd.Transact, Txn: etcd.Txn{If: slices.Repeat([]etcd.Compare{c}, 150)}}, etcd.TooMuchWork)
	}
}

func TestValidateRefusesWhatExceedsALimit(t *testing.T) {
	nest := func(depth int) etcd.Command {
		c := transact()
		for range depth - 1 {
			c = transact(etcd.Op{Kind: etcd.Nested, Txn: new(c.Txn)})
		}
		return c
	}
	s, half := newEtcd(t), make([]byte, etcd.MaxCommandBytes/2)
	s.must(nest(etcd.MaxDepth))
	s.expectRefusal(nest(etcd.MaxDepth+1), etcd.TooManyOps)
	s.expectRefusal(transact(make([]etcd.Op, etcd.MaxOps+1)...), etcd.TooManyOps)
	s.expectRefusal(transact(put(strings.Repeat("k", etcd.MaxKey+1), nil, 0)), etcd.KeyTooLong)
	s.expectRefusal(transact(put("k", make([]byte, etcd.MaxValue+1), 0)), etcd.TooLarge)
	s.expectRefusal(transact(put("a", half, 0), put("b", half, 0)), etcd.TooLarge)
	s.expectRefusal(transact(put("", nil, 0)), etcd.EmptyKey)
	s.expectRefusal(etcd.Command{Kind: etcd.Transact, Txn: etcd.Txn{If: []etcd.Compare{{}}}}, etcd.EmptyKey)
	s.expectRefusal(transact(etcd.Op{Kind: etcd.Nested}), etcd.Malformed)
	s.expectRefusal(etcd.Command{Kind: 200}, etcd.Malformed)
}

func TestTheLargestRecordsAndOutcomesFitAShard(t *testing.T) {
	s, longest := newEtcd(t), strings.Repeat("k", etcd.MaxKey)
	s.must(transact(put(longest, make([]byte, etcd.MaxValue), 0)))
	named := etcd.Prefix(keyspace.EtcdPrefix(strings.Repeat("n", keyspace.MaxNameBytes)))
	if key := named.Attachment(1, []byte(longest)); len(key) > command.MaxKey {
		t.Errorf("an attachment has a key of %d bytes", len(key))
	}
	if value := s.records[string(prefix.Change(etcd.Position{Revision: 2}))].Value; len(value) > command.MaxValue-1024 {
		t.Errorf("a change has %d bytes", len(value))
	}
	tooLong := etcd.Op{Kind: etcd.Delete, Span: etcd.Span{Key: []byte(longest + "kk")}}
	behind := etcd.Op{Kind: etcd.Delete, Span: etcd.Span{Key: tooLong.Key, End: []byte{0}}}
	before := etcd.Op{Kind: etcd.Delete, Span: etcd.Span{Key: []byte("a"), End: tooLong.Key}}
	if got := s.must(transact(tooLong, behind, before)).Deleted; !slices.Equal(got, []uint32{0, 0, 1}) {
		t.Errorf("spans with long bounds have deleted %v keys", got)
	}
	out := etcd.Outcome{Revision: etcd.MaxRevision, Branches: []bool{true}, Deleted: make([]uint32, etcd.MaxOps)}
	for i := range etcd.MaxKeys / 128 {
		out.Deleted[i] = 128
	}
	if size := len(out.Encode()); size > command.MaxOutcome-1024 || etcd.MaxCommandBytes > command.MaxValue {
		t.Errorf("an outcome has %d bytes", size)
	}
}
