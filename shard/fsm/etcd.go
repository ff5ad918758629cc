package fsm

import (
	"bytes"
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/keys"
)

// etcds implements effect.Etcds. It gives package etcd the machine's records, and writes through [records]. So counters,
// the history, waits and splits treat an etcd's changes as plain puts and deletions.
type etcds struct{ m *Machine }

// Apply runs a command. The outcome's Version is that of the head afterwards.
func (s etcds) Apply(head, encoded []byte) (effect.Outcome, error) {
	if l := s.lockIn(head); l != nil {
		return s.m.refuseLocked(l), nil
	}
	r := &etcdRecords{m: s.m, head: head, refusesWrites: s.m.state.Mode.Kind != command.ReadWrite}
	out := etcd.Outcome{Refusal: etcd.Malformed}
	var err error
	if c, malformed := etcd.DecodeCommand(encoded); malformed == nil {
		out, err = etcd.Apply(r, head, &c)
	}
	s.m.evaluator.Work += r.work + r.copied
	s.m.evaluator.Copied += r.copied
	s.m.evaluator.Created += max(0, r.grown-len(encoded))
	// Divided work pauses in a read-only shard, so a command that waited for it would only time out.
	if errors.Is(err, errReadOnly) || (r.refusesWrites && out.Refusal == etcd.Busy) {
		return effect.Outcome{Refusal: effect.ReadOnly}, nil
	}
	return effect.Outcome{Applied: true, Version: r.headVersion, Reply: string(out.Encode())}, err
}

// Reap fires a timer that has expired. As for a hash with expired fields, EntryBudgetExceeded asks for the next step at once.
func (s etcds) Reap(key []byte, version, graceMs uint64) (out effect.Outcome, isTimer bool, err error) {
	if !etcd.IsTimer(key) {
		return effect.Outcome{}, false, nil
	}
	timer, expired, err := records(s).Get(key)
	if err != nil || !expired || timer.Version != version || s.lockIn(key) != nil {
		return effect.Outcome{}, true, err
	}
	r := &etcdRecords{m: s.m, readOnly: s.m.state.Mode.Kind != command.ReadWrite || s.m.state.Gates.Of(key).Kind != command.GateOpen}
	more, err := etcd.Reap(r, key, graceMs)
	s.m.evaluator.Work += min(r.work+r.copied/copyDiscount, maxTimerWork)
	if more {
		return effect.Outcome{Refusal: effect.EntryBudgetExceeded}, true, err
	}
	return effect.Outcome{Applied: true, Existed: true}, true, err
}

// Owns decodes the head, because any key of a plain namespace may have a head's name.
func (s etcds) Owns(key []byte) (bool, error) {
	prefix, _ := etcd.PrefixOf(key)
	stored, err := s.m.read(prefix.Head())
	if stored == nil {
		return false, err
	}
	_, damage := etcd.DecodeHead(stored.Value)
	return damage == nil, err
}

// lockIn returns a lock on any record of the etcd that has the given one, or nil. Only an administrator's transaction can
// hold one, by reading the records.
func (s etcds) lockIn(record []byte) *lock {
	if !s.m.hasParts() {
		return nil
	}
	prefix, ok := etcd.PrefixOf(record)
	if !ok {
		return nil
	}
	if l := s.m.firstLock(prefix.All()); l != nil {
		return l
	}
	return s.m.firstRangeLock(prefix.All())
}

// errReadOnly ends a command at its first write. One that writes nothing passes, because routers need the empty command
// before they may read.
var errReadOnly = errors.New("the shard is read-only")

// etcdRecords implements etcd.Records for one command or timer. It always runs at the shard's time, because no job
// reads these records, and a freeze therefore need not hide their changes.
type etcdRecords struct {
	m                       *Machine
	readOnly, refusesWrites bool
	// work and copied are the command's share of the evaluator's Work and Copied. Like those, they depend on the
	// records alone, and not on which are buffered (X39).
	work, copied int
	// grown is by how much the writes have enlarged the records.
	grown int
	// head is the key of a command, and nil for a timer.
	head        []byte
	headVersion uint64
	// recent has the latest reads. A write needs the record that it replaces, which the command has usually just read.
	recent [8]recentRead
	reads  int
}

type recentRead struct {
	key    []byte
	record *keys.Record
}

func (r *etcdRecords) Get(key []byte) (etcd.Record, bool, error) {
	stored, err := r.read(key)
	if stored == nil {
		return etcd.Record{}, false, err
	}
	if bytes.Equal(key, r.head) {
		r.headVersion = stored.Version
	}
	return etcd.Record{Value: stored.Value, Version: stored.Version, ExpiryMs: stored.Expiry}, true, err
}

func (r *etcdRecords) read(key []byte) (*keys.Record, error) {
	if at := r.findRecent(key); at >= 0 {
		return r.recent[at].record, nil
	}
	stored, err := r.m.read(key)
	if err != nil {
		return nil, err
	}
	r.recent[r.reads%len(r.recent)] = recentRead{key, stored}
	r.reads++
	r.work += minNodeBytes
	if stored == nil {
		return nil, r.m.pauses.count(nil)
	}
	r.copied += len(stored.Value)
	return stored, r.m.pauses.count(stored.Value)
}

func (r *etcdRecords) findRecent(key []byte) int {
	return slices.IndexFunc(r.recent[:], func(read recentRead) bool { return bytes.Equal(read.key, key) })
}

func (r *etcdRecords) Walk(start, end []byte, visit func(key, value []byte) bool) error {
	buffered := r.m.overlaid(start, end)
	slices.SortFunc(buffered, func(a, b foundRecord) int { return bytes.Compare(a.key, b.key) })
	r.work += minNodeBytes
	return r.m.walk(start, end, buffered, func(f *foundRecord) bool {
		r.copied += minNodeBytes + len(f.record.Value)
		return visit(f.key, f.record.Value)
	})
}

func (r *etcdRecords) Insert(key, value []byte) error {
	return r.write(effect.Change{Key: key, Record: keys.Record{Value: value}, Kind: command.Put})
}

func (r *etcdRecords) Put(key, value []byte) error {
	err := r.replace(effect.Change{Key: key, Record: keys.Record{Value: value}, Kind: command.Put})
	if bytes.Equal(key, r.head) {
		r.headVersion = r.m.state.Version()
	}
	return err
}

func (r *etcdRecords) PutTimer(key, value []byte, expiryMs uint64) error {
	ttl := command.Expiry{Lifetime: command.For, Ms: expiryMs - r.Now()}
	return r.replace(effect.Change{Key: key, Record: keys.Record{Value: value, Expiry: expiryMs}, Kind: command.Put, Expiry: ttl})
}

func (r *etcdRecords) Delete(key []byte) error {
	return r.replace(effect.Change{Key: key, Deleted: true, Kind: command.Delete})
}

func (r *etcdRecords) replace(c effect.Change) (err error) {
	c.Replaced, err = r.read(c.Key)
	if err != nil || (c.Deleted && c.Replaced == nil) {
		return err
	}
	return r.write(c)
}

func (r *etcdRecords) write(c effect.Change) error {
	if r.refusesWrites {
		return errReadOnly
	}
	if at := r.findRecent(c.Key); at >= 0 {
		r.recent[at] = recentRead{}
	}
	r.work += minNodeBytes
	r.copied += len(c.Record.Value)
	if !c.Deleted {
		r.grown += len(c.Key) + len(c.Record.Value)
	}
	if c.Replaced != nil {
		r.grown -= len(c.Key) + len(c.Replaced.Value)
	}
	if _, err := (records{r.m}).writeAt(&c, r.Now(), r.Now()); err != nil {
		return err
	}
	return r.m.pauses.count(nil)
}

func (r *etcdRecords) NextVersion() uint64 { return r.m.state.Version() + 1 }
func (r *etcdRecords) Recoveries() uint64  { return r.m.Recoveries() + r.m.standbySwitches() }
func (r *etcdRecords) ColdStart() uint64   { return r.m.lastColdStart() }
func (r *etcdRecords) Level() level.Level  { return r.m.state.Level }
func (r *etcdRecords) Now() uint64         { return r.m.state.Time }
func (r *etcdRecords) ReadOnly() bool      { return r.readOnly || r.refusesWrites }
