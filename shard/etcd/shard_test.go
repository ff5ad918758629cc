package etcd_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/etcd"
)

var prefix = etcd.Prefix(keyspace.EtcdPrefix("test"))

const (
	second = 1000
	minute = 60 * second
	hour   = 60 * minute
	// startMs is ten days into 2026.
	startMs = 1_767_225_600_000 + 240*hour
)

// shard implements etcd.Records, and checks that it is used as that interface promises.
type shard struct {
	t       testing.TB
	records map[string]etcd.Record
	// sorted has, for each kind of record, the keys that have ever existed.
	sorted map[byte][]string

	version, recoveries, coldStart, nowMs uint64
	level                                 level.Level
	readOnly, walking                     bool
	// trusting allows an Insert of an existing key, which damaged records can cause.
	trusting      bool
	reads, writes int
	// walked counts the records of all walks.
	walked int
	// largest is the most that one command or timer has read and written, with a tenth for each record of a walk.
	largest int
	// betweenSteps, if set, runs while a command is divided.
	betweenSteps func()
	// failIn makes the call with this number fail, if it is positive.
	failIn int
}

var errDisk = errors.New("the disk has failed")

func newShard(t testing.TB) *shard {
	return &shard{t: t, records: map[string]etcd.Record{}, sorted: map[byte][]string{}, version: 1000, nowMs: startMs, level: level.Newest}
}

func newEtcd(t testing.TB) *shard {
	s := newShard(t)
	s.must(etcd.Command{Kind: etcd.Create})
	return s
}

func (s *shard) call(counter *int) error {
	if s.walking {
		s.t.Fatal("a call comes from within a walk")
	}
	*counter++
	s.failIn--
	if s.failIn == 0 {
		return errDisk
	}
	return nil
}

func (s *shard) Get(key []byte) (etcd.Record, bool, error) {
	r, ok := s.records[string(key)]
	return r, ok, s.call(&s.reads)
}

func (s *shard) Walk(start, end []byte, visit func(key, value []byte) bool) error {
	if err := s.call(&s.reads); err != nil {
		return err
	}
	s.walking = true
	defer func() { s.walking = false }()
	var key, value []byte
	s.scan(start, end, func(k string, r etcd.Record) bool {
		key, value = append(key[:0], k...), append(value[:0], r.Value...)
		s.walked++
		more := visit(key, value)
		clear(key)
		clear(value)
		return more
	})
	return nil
}

func (s *shard) scan(start, end []byte, visit func(string, etcd.Record) bool) {
	for _, tag := range []byte("adkloprst") {
		keys := s.sorted[tag]
		at, _ := slices.BinarySearch(keys, string(start))
		for ; at < len(keys) && keys[at] < string(end); at++ {
			if r, ok := s.records[keys[at]]; ok && !visit(keys[at], r) {
				return
			}
		}
	}
}

func (s *shard) Insert(key, value []byte) error {
	if _, ok := s.records[string(key)]; ok && !s.trusting {
		s.t.Fatalf("%q is inserted, and exists", key)
	}
	return s.Put(key, value)
}

func (s *shard) Put(key, value []byte) error { return s.store(key, value, 0) }

func (s *shard) PutTimer(key, value []byte, expiryMs uint64) error {
	if expiryMs <= s.nowMs || !etcd.IsTimer(key) {
		s.t.Fatalf("%q is set to expire at %d, and it is %d", key, expiryMs, s.nowMs)
	}
	return s.store(key, value, expiryMs)
}

func (s *shard) store(key, value []byte, expiryMs uint64) error {
	s.version++
	k, tag := string(key), key[len(prefix)]
	if at, known := slices.BinarySearch(s.sorted[tag], k); !known {
		s.sorted[tag] = slices.Insert(s.sorted[tag], at, k)
	}
	s.records[k] = etcd.Record{Value: value, Version: s.version, ExpiryMs: expiryMs}
	return s.call(&s.writes)
}

func (s *shard) Delete(key []byte) error {
	if _, ok := s.records[string(key)]; ok {
		s.version++
		delete(s.records, string(key))
	}
	return s.call(&s.writes)
}

func (s *shard) NextVersion() uint64 { return s.version + 1 }
func (s *shard) Recoveries() uint64  { return s.recoveries }
func (s *shard) ColdStart() uint64   { return s.coldStart }
func (s *shard) Level() level.Level  { return s.level }
func (s *shard) Now() uint64         { return s.nowMs }
func (s *shard) ReadOnly() bool      { return s.readOnly }

// measure notes the size of the entry that runs until its result is called.
func (s *shard) measure() (end func()) {
	touched := func() int { return s.reads + s.writes + s.walked/10 }
	before := touched()
	return func() { s.largest = max(s.largest, touched()-before) }
}

// send takes all steps of a command, as a router does.
func (s *shard) send(c etcd.Command) etcd.Outcome {
	s.t.Helper()
	step := func(c etcd.Command) etcd.Outcome {
		if s.betweenSteps != nil {
			s.betweenSteps()
		}
		return s.sendOnce(c)
	}
	out := s.sendOnce(c)
	for out.Refusal == etcd.Unfinished || (out.Refusal == etcd.Busy && !s.head().Divided) {
		if out.Refusal == etcd.Busy {
			s.nowMs++
		}
		out = step(c)
	}
	for out.Pending {
		next := step(etcd.Command{})
		out.Refusal, out.Revision, out.Pending = next.Refusal, next.Revision, next.Pending
	}
	return out
}

// sendOnce takes a command and its outcome through their encodings.
func (s *shard) sendOnce(c etcd.Command) etcd.Outcome {
	s.t.Helper()
	defer s.measure()()
	if why, ok := errors.AsType[etcd.Refusal](c.Validate()); ok {
		return etcd.Outcome{Refusal: why}
	}
	decoded := must(etcd.DecodeCommand(c.Encode()))
	out := must(etcd.Apply(s, prefix.Head(), &decoded))
	return must(etcd.DecodeOutcome(out.Encode()))
}

func (s *shard) must(c etcd.Command) etcd.Outcome {
	s.t.Helper()
	out := s.send(c)
	if out.Refusal != 0 {
		s.t.Fatal(out.Refusal)
	}
	return out
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func transact(ops ...etcd.Op) etcd.Command {
	return etcd.Command{Kind: etcd.Transact, Txn: etcd.Txn{Then: ops}}
}

func put(key string, value []byte, lease int64) etcd.Op {
	return etcd.Op{Kind: etcd.Put, Span: etcd.Span{Key: []byte(key)}, Value: value, Lease: lease}
}

var allKeys = etcd.Span{Key: []byte{0}, End: []byte{0}}

func (s *shard) head() etcd.Head {
	return must(etcd.DecodeHead(s.records[string(prefix.Head())].Value))
}

// nextTimer returns the timer that expires first, or an empty key.
func (s *shard) nextTimer() (key string, dueMs uint64) {
	s.scan(prefix.Timer(0), append(prefix.Timer(-1), 0), func(k string, r etcd.Record) bool {
		if key == "" || r.ExpiryMs < dueMs {
			key, dueMs = k, r.ExpiryMs
		}
		return true
	})
	return key, dueMs
}

// reapNext reaps the first timer that expires by a time, as soon as it does. It reports whether there was one.
func (s *shard) reapNext(byMs uint64) bool {
	key, dueMs := s.nextTimer()
	if key == "" || dueMs > byMs {
		return false
	}
	s.nowMs = max(s.nowMs, dueMs)
	defer s.measure()()
	must(etcd.Reap(s, []byte(key), 0))
	return true
}

func (s *shard) wait(ms uint64) {
	until := s.nowMs + ms
	for s.reapNext(until) {
	}
	s.nowMs = until
}

// restore replaces the records as a restore does, which gives them new versions.
func (s *shard) restore(saved map[string]etcd.Record) {
	s.records = map[string]etcd.Record{}
	for _, key := range slices.Sorted(maps.Keys(saved)) {
		must(0, s.store([]byte(key), saved[key].Value, saved[key].ExpiryMs))
	}
}

func (s *shard) change(at etcd.Position) (etcd.Change, bool) {
	r, ok := s.records[string(prefix.Change(at))]
	if !ok {
		return etcd.Change{}, false
	}
	return must(etcd.DecodeChange(r.Value)), true
}

// rewind returns the change of a key that a read with the bound sees, or nil. It reports false if a record is missing.
func (s *shard) rewind(e etcd.Entry, bound etcd.Position) (found *etcd.Change, hops int, intact bool) {
	var guesses []bool
	defer func() {
		if intact && slices.Contains(guesses, found == nil) {
			s.t.Fatalf("Existed said %v before %v, and the hops found %v", guesses, bound, found)
		}
	}()
	for ; !e.At.Before(bound); hops++ {
		if existed, known := e.Existed(bound); known {
			guesses = append(guesses, existed)
		}
		at, ok := e.Hop(bound)
		if !ok {
			return nil, hops, true
		}
		c, ok := s.change(at)
		if !ok {
			return nil, hops, false
		}
		e = c.Entry
	}
	if !e.Exists() {
		return nil, hops, true
	}
	c, ok := s.change(e.At)
	return &c, hops, ok
}

// read returns the keys of a span as a router does. It calls meanwhile after it has read the entries.
func (s *shard) read(span etcd.Span, bound etcd.Position, meanwhile func()) (found []string, intact bool) {
	entries, _, _ := walker{shard: s}.pages(span, etcd.Scan{Bound: bound, Limit: 3})
	if meanwhile != nil {
		meanwhile()
	}
	for _, e := range entries {
		c, _, ok := s.rewind(e, bound)
		if !ok {
			return nil, false
		}
		if c != nil {
			found = append(found, describe(c))
		}
	}
	return found, true
}

// events returns the stored changes from a revision on, as a watch reads them.
func (s *shard) events(from int64) (found []etcd.Change) {
	start, end := prefix.Changes(etcd.Position{Revision: from})
	s.scan(start, end, func(key string, r etcd.Record) bool {
		if !prefix.IsHead([]byte(key)) {
			found = append(found, must(etcd.DecodeChange(r.Value)))
		}
		return true
	})
	return found
}

// describe writes a key as "key=value(create mod version lease)", and a deletion as "-key(mod)".
func describe(c *etcd.Change) string {
	switch {
	case !c.Exists():
		return fmt.Sprintf("-%s(%d)", c.Key, c.At.Revision)
	case c.Lease != 0:
		return fmt.Sprintf("%s=%s(%d %d v%d lease %d)", c.Key, c.Value, c.Create, c.At.Revision, c.Version, c.Lease)
	}
	return fmt.Sprintf("%s=%s(%d %d v%d)", c.Key, c.Value, c.Create, c.At.Revision, c.Version)
}

func sameRecords(a, b map[string]etcd.Record) bool {
	return maps.EqualFunc(a, b, func(a, b etcd.Record) bool {
		return a.Version == b.Version && a.ExpiryMs == b.ExpiryMs && bytes.Equal(a.Value, b.Value)
	})
}
