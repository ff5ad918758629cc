package fsm

import (
	"bytes"
	"cmp"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// records implements effect.Store, through which commands read and write the machine's keys. Writes are buffered
// until Flush, so that an atomic command can roll them back.
type records struct{ m *Machine }

// savepoint holds the state to which the machine returns if a command's writes are rolled back.
type savepoint struct {
	written           int
	counterChanges    int
	sequence, indexed uint64
	hadNodes          bool
	timeline          *Timeline
}

func (s records) Get(key []byte) (r *keys.Record, expired bool, err error) {
	if err := s.m.pauses.beforeRecord(); err != nil {
		return nil, false, err
	}
	if s.m.frozen.followsKeys {
		s.m.frozen.nowMs = s.m.state.Freezes.Of(key).SinceMs
	}
	r, err = s.m.read(key)
	if err != nil || r == nil {
		return nil, false, err
	}
	return r, r.Expired(s.Now()), s.m.pauses.afterValue(len(r.Value))
}

// glance implements effect.Evaluator.Glance. It drops the value of a buffered record too, because replicas buffer
// differently, and must count the same bytes.
func (s records) glance(key []byte) (r *keys.Record, expired bool, err error) {
	if err := s.m.pauses.beforeRecord(); err != nil {
		return nil, false, err
	}
	own := func(found *keys.Record) {
		r, expired = found, found.Expired(s.Now())
		if !expired && !r.IsHead() {
			r.Value = nil
		}
		r.Value = bytes.Clone(r.Value)
	}
	if buffered, decided := s.m.overlay.get(key); decided {
		if buffered != nil {
			own(buffered)
		}
		return r, expired, nil
	}
	s.m.key = keys.AppendData(s.m.key[:0], key)
	if head, found := s.m.cached.get(s.m.key); found {
		return new(head), head.Expired(s.Now()), nil
	}
	size := 0
	unread := s.m.view.GetMany([][]byte{s.m.key}, func(_ int, value []byte, ok bool) {
		if ok {
			size = len(value)
			var stored keys.Record
			stored, err = keys.ParseRecord(value)
			own(&stored)
		}
	})
	s.m.glancedBytes += int64(size)
	return r, expired, cmp.Or(unread, err, s.m.pauses.afterValue(size))
}

// AllowsBlindWrites reports whether a key may be written without reading its old record. The read is needed in three
// cases:
//   - The shard has expiring keys. The write may have to remove an entry from the expiry index.
//   - The shard has ever stored B+tree nodes. The write may replace a collection, whose nodes must be deleted (C9).
//   - The key counts towards a namespace's size. The write must subtract the key's old size (R54).
func (s records) AllowsBlindWrites(key []byte) bool {
	_, counted := s.m.counters.cursor.CounterOf(key)
	return s.m.expiry.indexed == 0 && !s.m.trees.hadNodes && !counted
}

func (s records) Write(c effect.Change) (uint64, error) {
	return s.writeAt(&c, s.Now(), s.m.state.Time)
}

// writeAt writes at the time nowMs, which is earlier than the shard's time shardMs under a freeze.
func (s records) writeAt(c *effect.Change, nowMs, shardMs uint64) (uint64, error) {
	if c.KeepsVersion && c.Record.IsLease {
		return s.Version(), s.m.writeExtension(c)
	}
	s.m.noteRemovedExpiry(c, nowMs)
	s.m.dateExpiry(c, nowMs, shardMs)
	if s.m.observer != nil {
		s.m.observer.Observe(s.m.state.Sequence+1, s.Version()+1, *c)
	}
	if err := counting(s).write(c); err != nil {
		return 0, err
	}
	if c.Record.IsHead() || (c.Replaced.IsHead() && !c.Renamed) {
		err := s.m.writeCollection(c, c.Replaced.ExpiresBetween(nowMs, shardMs))
		return s.Version(), err
	}
	by := cause{kind: c.Kind, expiryGiven: c.Expiry.Timed()}
	if c.Deleted {
		s.m.remove(c.Key, c.Replaced, by)
	} else {
		s.m.put(c.Key, c.Record, c.Replaced, by)
	}
	return s.Version(), nil
}

func (s records) Version() uint64 { return s.m.state.Version() }

func (s records) Now() uint64 { return cmp.Or(s.m.frozen.nowMs, s.m.state.Time) }

func (s records) Level() level.Level { return s.m.state.Level }

func (s records) Savepoint() {
	m := s.m
	m.trees.mark = len(m.trees.changes)
	m.savepoint = savepoint{
		written: len(m.overlay.written), sequence: m.state.Sequence, indexed: m.expiry.indexed,
		hadNodes:       m.trees.hadNodes,
		counterChanges: len(m.counters.changes),
		timeline:       m.timeline,
	}
}

func (s records) Rollback() error {
	m := s.m
	m.overlay.rollback(m.savepoint.written)
	m.state.Sequence = m.savepoint.sequence
	m.expiry.indexed = m.savepoint.indexed
	m.trees.rollback(m.trees.mark)
	m.trees.hadNodes = m.savepoint.hadNodes
	m.counters.rollback(m.savepoint.counterChanges)
	m.timeline = m.savepoint.timeline
	return nil
}

func (m *Machine) put(key []byte, r keys.Record, stored *keys.Record, by cause) {
	m.state.Sequence++
	r.Version = m.state.Version()
	m.stage(write{key: key, record: r, cause: by}, stored)
}

func (m *Machine) remove(key []byte, stored *keys.Record, by cause) {
	m.state.Sequence++
	m.stage(write{key: key, deleted: true, cause: by}, stored)
}

func (m *Machine) stage(w write, stored *keys.Record) {
	if stored != nil {
		w.former = stored.Due()
	}
	w.keepsValue = m.feed.Values.Keeping && m.overlay.mayKeep(&w)
	m.expiry.count(&w)
	m.overlay.add(w)
}

// flushAll adds the buffered writes of user keys to the engine batch.
func (m *Machine) flushAll(b engine.Batch) {
	for i := range m.overlay.written {
		if w := &m.overlay.written[i]; !w.replaced {
			m.flush(b, w)
		}
	}
}

// flush writes one key and its entry in the expiry index.
func (m *Machine) flush(b engine.Batch, w *write) {
	m.key = keys.AppendData(m.key[:0], w.key)
	if !w.deleted && w.record.IsHead() {
		m.cached.keep(m.key, w.record)
	} else {
		m.cached.forget(m.key)
	}
	if w.deleted {
		// Make Txns.LastRemoval report this deletion before the engine commit makes it visible. A read over several
		// shards calls that method to detect concurrent deletions (X12).
		m.txns.table.removals.note(w.key, m.state.Version())
		b.Delete(m.view.Space(), m.key)
	} else {
		value := m.scratchFor(len(w.record.Value))
		*value = keys.AppendRecord((*value)[:0], w.record)
		b.Put(m.view.Space(), m.key, *value)
	}
	m.flushExpiry(b, w)
}

// scratchFor returns a reusable buffer for encoding a value of the given size. To save memory, all state machines
// that run on one applier goroutine share the buffer for large values.
func (m *Machine) scratchFor(valueBytes int) *[]byte {
	if valueBytes < largeValueBytes || m.cached.cache == nil {
		return &m.value
	}
	return &m.cached.cache.scratch
}

// read returns the newest record of a key, expired or not, nil if there is none.
func (m *Machine) read(key []byte) (*keys.Record, error) {
	if len(m.overlay.written) > 0 {
		if r, decided := m.overlay.get(key); decided {
			return r, nil
		}
	}
	m.key = keys.AppendData(m.key[:0], key)
	if head, found := m.cached.get(m.key); found {
		return new(head), nil
	}
	value, ok, err := m.view.Get(m.key)
	if err != nil || !ok {
		return nil, err
	}
	r, err := keys.ParseRecord(value)
	return &r, err
}
