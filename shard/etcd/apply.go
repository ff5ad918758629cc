package etcd

import (
	"bytes"
	"cmp"
	"errors"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/internal/grace"
)

// Records is a shard's state as a command sees it. Reads see all earlier writes, and records that have expired. An error
// is a fault of the store, and is returned unchanged.
//
// An implementation may keep the keys and values of writes. No method is called from within a walk.
type Records interface {
	// Get returns a record. Its value must stay valid until the command ends.
	Get(key []byte) (r Record, found bool, err error)
	// Walk visits the records in [start, end) in order, until visit returns false. Key and value are valid only
	// during the visit.
	Walk(start, end []byte, visit func(key, value []byte) bool) error
	// Insert is like Put for a key that has no record, so it need not read one.
	Insert(key, value []byte) error
	Put(key, value []byte) error
	// PutTimer is like Put, with an expiry that is later than Now. It is a relative one, so it must be set back with
	// the shard's time.
	PutTimer(key, value []byte, expiryMs uint64) error
	// Delete removes a record, if there is one.
	Delete(key []byte) error

	// NextVersion returns the version that the next write will give to its record.
	NextVersion() uint64
	// Recoveries returns the number of recoveries of the shard and its ancestors, including those whose writes were lost.
	// Becoming a standby counts as one, and so does a promotion.
	Recoveries() uint64
	// ColdStart returns a version that divides the writes before the shard's last cold start from the later ones, or zero.
	ColdStart() uint64
	// Level returns the shard's feature level, which decides the rules of a command.
	Level() level.Level
	// Now returns the shard's time, in ms since 1970.
	Now() uint64
	// ReadOnly reports whether clients may not write. The shard itself refuses a command that writes all the same.
	ReadOnly() bool
}

// Record is a stored string. ExpiryMs is zero for all but timers.
type Record struct {
	Value             []byte
	Version, ExpiryMs uint64
}

// Apply runs a command from [DecodeCommand] on the etcd whose head has the given key. The caller must keep all writes,
// even after a refusal, because they are then those of a jump, a skip or a step of divided work.
func Apply(records Records, headKey []byte, c *Command) (Outcome, error) {
	prefix, ok := PrefixOf(headKey)
	if !ok || !prefix.IsHead(headKey) {
		return Outcome{Refusal: Malformed}, nil
	}
	m := machine{records: records, prefix: prefix, headKey: headKey, nowMs: records.Now()}
	var out Outcome
	err := m.open(c)
	if err == nil {
		out, err = m.run(c)
	}
	if err != nil {
		why, refused := refusalOf(err)
		if !refused {
			return Outcome{}, err
		}
		out = Outcome{Refusal: why}
	}
	out.Revision = m.head.Revision
	return out, m.saveHead()
}

// refusalOf tells what the records have caused from a fault of the store. Damage is a refusal too, because it would
// otherwise stop every replica of a shard that other tenants share.
func refusalOf(err error) (Refusal, bool) {
	if errors.Is(err, ErrDamaged) {
		return Damaged, true
	}
	return errors.AsType[Refusal](err)
}

// Reap handles a timer that has expired, in place of its deletion. The key must pass [IsTimer]. graceMs is what is left of
// the grace period after the shard's last interruption (E11).
//
// If "more" is true, a timer is due within a millisecond, and the leader should reap again soon.
func Reap(records Records, timerKey []byte, graceMs uint64) (more bool, err error) {
	prefix, _ := PrefixOf(timerKey)
	id, _ := prefix.idOf(timerKey, timerTag)
	m := machine{records: records, prefix: prefix, headKey: prefix.Head(), nowMs: records.Now(), isTimer: true}
	stamped, err := m.loadHead()
	if _, refused := refusalOf(err); err != nil && !refused {
		return false, err
	}
	switch {
	case !stamped: // A timer never jumps, because a restore may still be writing the records (E3).
		return false, records.Delete(timerKey)
	case records.ReadOnly():
		return false, m.setTimer(id, grace.MinMs, Timer{})
	}
	if m.head.Divided {
		more, err = m.advanceIfOverdue()
	}
	if err == nil && !m.head.Divided {
		err = m.skipIfDue()
	}
	switch {
	case err != nil:
	case m.head.Era != m.stored.Era: // It has jumped instead, which sets the timers again.
	case more: // The timer of a lease stays due.
	case id == 0:
		more, err = m.step()
	default:
		err = m.expire(id, graceMs)
		more = m.head.Divided && !m.stored.Divided
	}
	if err != nil {
		return false, err
	}
	return more, m.saveHead()
}

// machine is the state of one call of [Apply] or [Reap]. Its methods return a [Refusal] as an error, and do so before
// they write a record or change the head. Only a step of divided work may have done both.
type machine struct {
	records Records
	prefix  Prefix
	headKey []byte
	nowMs   uint64
	// head is written at the end if it differs from stored.
	head, stored Head
	// work is what the command has read so far, to be compared with maxWork. The present step ends when it reaches stepEnd.
	work, stepEnd int
	isTimer       bool
}

// open loads or creates the head, and jumps or skips if revisions may have been lost.
func (m *machine) open(c *Command) error {
	stamped, err := m.loadHead()
	switch {
	case c.Kind == Create && errors.Is(err, NoHead):
		return m.create(c.HistoryMs)
	case err != nil:
		return err
	}
	lost, err := m.hasLost(c.Seen)
	if err == nil && m.head.Divided && (lost || !stamped || c.Kind == Jump || m.skipIsDue()) {
		// The changes so far lie at the next revision, so passing that would show a part of them.
		if err = m.conclude(); err == nil && m.head.Divided {
			err = Unfinished
		}
	}
	switch {
	case err != nil:
		return err
	case lost:
		return m.jump(max(c.Seen.Revision, m.head.Revision))
	case stamped && c.Kind != Jump:
		return m.skipIfDue()
	}
	return m.jump(m.head.Revision)
}

func (m *machine) loadHead() (stamped bool, err error) {
	r, found, err := m.records.Get(m.headKey)
	if err != nil {
		return false, err
	}
	if !found {
		return false, NoHead
	}
	head, err := DecodeHead(r.Value)
	if err != nil {
		return false, err
	}
	if head.Divided && !m.divides() { // It comes from a backup, and the last release cannot decode it.
		return false, Damaged
	}
	m.head, m.stored = head, head
	return head.Stamp == Stamp{r.Version, m.records.Recoveries()}, nil
}

// saveHead must be the last write, because the stamp holds its version.
func (m *machine) saveHead() error {
	if m.head == m.stored {
		return nil
	}
	m.head.Stamp = Stamp{m.records.NextVersion(), m.records.Recoveries()}
	return m.records.Put(m.headKey, m.head.Encode())
}

// create refuses to adopt the records of an etcd that has lost its head, because it would use their revisions again.
func (m *machine) create(historyMs uint64) error {
	empty := true
	start, end := m.prefix.All()
	err := m.records.Walk(start, end, func(_, _ []byte) bool {
		empty = false
		return false
	})
	if err != nil {
		return err
	}
	if !empty {
		return Damaged
	}
	m.head = NewHead(cmp.Or(historyMs, DefaultHistoryMs))
	m.head.Era = m.records.NextVersion()
	return nil
}

// jump leaves behind every revision that clients may have seen (E4). It needs no grace period, because a read from before
// the jump must fail. The argument is the highest revision that is known to have existed.
func (m *machine) jump(highest int64) error {
	h := &m.head
	h.Revision, h.Ahead = h.jumpTarget(highest, m.nowMs, m.records.Recoveries())
	h.Floor = h.Revision
	h.moveHorizon(h.Floor)
	h.Era = m.records.NextVersion()
	h.Jumps++
	h.NextRestart, h.TimerMs = 1, 0
	if m.records.ColdStart() != 0 {
		if err := m.records.Delete(m.prefix.Skips()); err != nil {
			return err
		}
	}
	if err := m.restartTimers(); err != nil {
		return err
	}
	return m.schedule(1)
}

// jumpTarget prefers the clock, which rises faster than any etcd's revision. Every jump to it is thus above all earlier
// revisions, even those that this head knows nothing of. Adding a constant as well would destroy that order, because two
// restores of one backup would then meet.
//
// A revision that the clock does not cover is raised by a distance instead. It counts once for each recovery, since the
// lost ones may have jumped too. Those distances start at the head, because "highest" may already contain some of them.
// Counting them twice would pass the target of the next jump, which may know neither this one nor "highest".
func (h *Head) jumpTarget(highest int64, nowMs, recoveries uint64) (revision int64, ahead bool) {
	byClock := revisionAt(nowMs)
	if byClock > highest && !h.Ahead {
		return byClock, false
	}
	missed := min(recoveries-min(recoveries, h.Stamp.Recoveries), maxMissedRecoveries)
	byDistance := max(h.Revision+jumpDistance*int64(missed), highest+jumpDistance)
	return max(byClock, byDistance), byDistance > byClock
}

func revisionAt(ms uint64) int64 {
	return revisionsPerMs * int64(min(max(ms, originMs)-originMs, maxClockMs))
}

func (m *machine) run(c *Command) (Outcome, error) {
	if err := m.admit(c); err != nil {
		return Outcome{}, err
	}
	switch c.Kind {
	case Nothing:
		pending, err := m.advanceWrites()
		return Outcome{Pending: pending}, err
	case Create, Jump:
		return Outcome{}, nil
	case Transact:
		return m.transact(&c.Txn)
	case Grant:
		return m.grant(c.Lease, c.TTL)
	case Renew:
		return m.renew(c.Lease)
	case Revoke:
		return m.revoke(c.Lease)
	case Compact:
		return Outcome{}, m.compact(c.Revision)
	case SetHistory:
		return Outcome{}, m.setHistory(cmp.Or(c.HistoryMs, DefaultHistoryMs))
	default:
		return Outcome{}, Malformed
	}
}

// spend counts work, and refuses a command that has done too much.
func (m *machine) spend(work int) error {
	m.work += work
	if m.work > maxWork {
		return TooMuchWork
	}
	return nil
}

// entry returns the `k` record of a key, or the zero entry.
func (m *machine) entry(key []byte) (Entry, error) { return m.entryIn(m.prefix.Entry(key)) }

func (m *machine) entryIn(record []byte) (Entry, error) {
	r, found, err := m.records.Get(record)
	if err != nil || !found {
		return Entry{}, err
	}
	return DecodeEntry(r.Value)
}

// value returns the value of an existing key, and counts it as work.
func (m *machine) value(e *Entry) ([]byte, error) {
	if err := m.spend(visitWork + e.Size); err != nil {
		return nil, err
	}
	r, _, err := m.records.Get(m.prefix.Change(e.At))
	if err != nil {
		return nil, err
	}
	c, err := DecodeChange(r.Value) // a missing record is damage too
	return c.Value, err
}

// visitKeys visits the stored entries of the existing keys in a span, and counts the work. The key is valid only during
// the visit. If the step ends first, the result is the next key, which is never that of the first record.
func (m *machine) visitKeys(s Span, visit func(key []byte, e *Entry) (more bool, err error)) (next []byte, _ error) {
	if err := m.spend(seekWork); err != nil {
		return nil, err
	}
	var e Entry
	var failure error
	before := m.work
	start, end := m.prefix.Entries(s)
	err := m.records.Walk(start, end, func(record, value []byte) bool {
		key, more := m.prefix.KeyOfEntry(record), true
		if m.stepIsOver() && m.work > before {
			next = bytes.Clone(key)
			return false
		}
		e, failure = DecodeEntry(value)
		failure = cmp.Or(failure, m.spend(visitWork+len(key)+len(value)))
		if failure == nil && e.Exists() {
			more, failure = visit(key, &e)
		}
		return more && failure == nil
	})
	return next, cmp.Or(err, failure)
}
