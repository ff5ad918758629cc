package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// sessions is the table that makes retries safe: a retried write is not applied again, and gets its original outcome
// (R36).
//
// A write is identified by its client and sequence number. The table keeps the outcome until the client acknowledges
// receipt, and keeps each client's latest acknowledgement. It is stored under keys.Session, as one record per log
// entry (see sessionlog.go). Records are deleted when they are no longer needed.
//
// The table's size is limited:
//   - With too many bytes, it discards the oldest outcomes. It keeps their sequence numbers, and so still recognizes
//     retries.
//   - With too many outcomes or clients, it evicts the oldest record entirely.
//
// The retry of an evicted write would look like a new write. So every write carries the time of its first try, and
// eviction raises sessions.floor to that time. A write that is not in the table is applied only if its first try is
// later than the floor. Eviction can thus make an outcome unknown, but never wrong.
//
// The table depends only on the applied entries, and is the same after a reload. Otherwise replicas would diverge.
type sessions struct {
	limits  sessionLimits
	level   level.Level // the shard's feature level
	floor   uint64
	clients map[uint64]*sessionClient
	// slots holds the records of outcomes that are kept for retries, one per log entry, oldest first. The records in
	// slots[:head] count as deleted, and so do those whose slot.refs is zero.
	slots []*slot
	head  int
	// To save memory, the outcomes in slots[:bare] have been discarded. Those slots only remember which writes have
	// run.
	bare int
	// outcomes is the number of write outcomes that are kept for retries, and "bytes" is their total size.
	outcomes, bytes int

	// current collects the outcomes of the log entry that is being applied. It is nil until that entry has a write
	// with a session.
	current *slot
	writes  int // the number of writes in the entry that is being applied
	scratch []byte
	fresh   []*slot  // the session records to write at the next flush
	dead    []uint64 // the log indexes of the session records to delete at the next flush
	// floorChanged tells the next flush to store the cutoff time sessions.floor.
	floorChanged bool
}

// sessionLimits holds the limits of a shard's session table. They affect the outcomes of writes, so replicas with
// different limits would diverge. Changing a limit therefore needs a new feature level.
type sessionLimits struct {
	outcomes, bytes, clients int
	// retention is the longest time for which a write's outcome is kept for retries, in ms of the shard's time. After
	// that, a retry would look like a new write, and could run twice. So the shard applies no write that was first
	// sent more than retention/2 ago. The other half is a safety margin.
	retention uint64
}

var defaultSessionLimits = sessionLimits{outcomes: 32 << 10, bytes: 8 << 20, clients: 8 << 10, retention: SessionRetention}

// sessionClient holds what a shard remembers about one client, to recognize and answer its retries.
type sessionClient struct {
	acknowledged uint64 // the client will not retry lower sequence numbers
	last         uint64 // the highest Session.FirstSent time among the client's writes
	latest       *slot  // the session record that stores the two fields above
	outcomes     storedOutcomes
}

// slot is a session record. It holds the outcomes of one log entry's writes, to answer their retries.
type slot struct {
	index uint64
	time  uint64 // the shard's time when the log entry was applied
	data  []byte // the slot's encoding, as it is stored in the engine
	// refs counts the reasons to keep this record of write outcomes. Each outcome counts until its client
	// acknowledges it. Each client counts while this record stores its latest acknowledgement (sessionClient.latest).
	refs int
	// The field "bytes" is the total size of this slot's outcomes, except those whose receipt the clients have
	// acknowledged.
	bytes     int
	writes    []sequenceOf
	persisted bool // set once the record has been written to the engine
}

type sequenceOf struct{ client, sequence uint64 }

func newSessions(l sessionLimits) sessions {
	return sessions{limits: l, clients: map[uint64]*sessionClient{}}
}

// lookup checks whether a write is a retry, and if so returns the outcome of the earlier attempt. If the write is so
// old that the table may have forgotten it, the result is the refusal SessionExpired. "known" is false only for a new
// write.
func (s *sessions) lookup(retry *command.Command, now uint64) (out effect.Outcome, known bool) {
	of := &retry.Session
	c := s.clients[of.Client]
	if c != nil {
		if k := c.outcomes.find(of.Sequence); k != nil {
			return parseRetry(k.slot.data[k.from:k.to], retry, s.level), true
		}
		if of.Sequence < c.acknowledged {
			return effect.Outcome{Refusal: effect.SessionExpired}, true
		}
	}
	if of.FirstSent <= s.floor || of.FirstSent+s.limits.retention/2 < now {
		return effect.Outcome{Refusal: effect.SessionExpired}, true
	}
	return effect.Outcome{}, false
}

// record stores the outcome of a write in the session record for the given log index.
func (s *sessions) record(c *command.Command, out *effect.Outcome, index, now uint64) {
	of := &c.Session
	if s.current == nil {
		s.current = newSlot(index, now, s.writes)
		s.slots = append(s.slots, s.current)
	}
	e := sessionEntry{client: of.Client, sequence: of.Sequence, firstSent: of.FirstSent, acknowledged: of.AnsweredBelow, last: of.FirstSent}
	if client := s.clients[of.Client]; client != nil {
		e.acknowledged = max(client.acknowledged, e.acknowledged)
		e.last = max(client.last, e.last)
	}
	s.current.data = e.append(s.current.data, s.encode(c, out))
	s.insert(s.current, &e)
}

// encode returns the stored form of an outcome, or nil if the outcome is too large to store. The result is valid
// until the next call.
func (s *sessions) encode(c *command.Command, out *effect.Outcome) []byte {
	if out.BytesReturned() > MaxOutcomeBytes {
		return nil
	}
	s.scratch = appendHashes(appendOutcome(s.scratch[:0], c, out), c, s.level)
	if c.Kind == command.TxnDecide {
		s.scratch = appendAttempt(s.scratch, c, out)
	}
	// If the outcome is too large to store, drop the buffer, so that the result is nil. Keeping such a large buffer
	// for reuse would waste memory on every replica.
	if len(s.scratch) > MaxOutcomeBytes {
		s.scratch = nil
	}
	return s.scratch
}

// keeps reports whether an outcome can be stored for retries. Both results must be true for that. "small" means that
// the outcome is within MaxOutcomeBytes. "room" means that all outcomes of the current log entry together stay within
// maxSlotBytes.
func (s *sessions) keeps(c *command.Command, out *effect.Outcome) (small, room bool) {
	bytes := len(s.encode(c, out))
	return bytes > 0, s.current == nil || len(s.current.data)+maxEntryHeadBytes+bytes <= maxSlotBytes
}

// insert adds the write e to the in-memory session table. "at" is the session record that stores the write's outcome.
func (s *sessions) insert(at *slot, e *sessionEntry) {
	c := s.clients[e.client]
	if c == nil {
		c = &sessionClient{}
		s.clients[e.client] = c
	}
	if c.latest != at {
		at.refs++
		s.unref(c.latest)
		c.latest = at
	}
	c.last = e.last
	s.acknowledge(c, e.acknowledged)
	if e.sequence < c.acknowledged {
		return
	}
	c.outcomes.set(storedOutcome{sequence: e.sequence, slot: at, firstSent: e.firstSent, from: e.from, to: e.to})
	at.writes = append(at.writes, sequenceOf{e.client, e.sequence})
	at.refs++
	s.outcomes++
	s.bytes += e.to - e.from
	at.bytes += e.to - e.from
}

// acknowledge drops the outcomes that a client has acknowledged.
func (s *sessions) acknowledge(c *sessionClient, below uint64) {
	c.acknowledged = max(c.acknowledged, below)
	n := 0
	for ; n < len(c.outcomes) && c.outcomes[n].sequence < c.acknowledged; n++ {
		s.drop(c.outcomes[n])
	}
	c.outcomes.removeFirst(n)
}

// drop stops counting an outcome that leaves its client's list.
func (s *sessions) drop(k storedOutcome) {
	s.outcomes--
	s.bytes -= k.to - k.from
	k.slot.bytes -= k.to - k.from
	s.unref(k.slot)
}

// unref releases one reference to a slot. Once a slot has no references, the next flush deletes it from the engine.
func (s *sessions) unref(at *slot) {
	if at == nil {
		return
	}
	at.refs--
	if at.refs == 0 && at != s.current && at.persisted {
		s.dead = append(s.dead, at.index)
	}
}

// finishEntry is called after the last command of a log entry. It queues the entry's outcomes for the next flush,
// which stores them for retries. It also drops old outcomes if the session table exceeds its limits.
func (s *sessions) finishEntry(now uint64) {
	if s.current == nil {
		return
	}
	s.shrink(now)
	s.fresh = append(s.fresh, s.current)
	s.current = nil
}

func (s *sessions) shrink(now uint64) {
	s.strip()
	for s.head < len(s.slots) {
		oldest := s.slots[s.head]
		switch {
		case oldest.refs == 0 && oldest != s.current:
		case oldest == s.current:
			s.sweep()
			return
		case s.outcomes > s.limits.outcomes, len(s.clients) > s.limits.clients, oldest.time+s.limits.retention < now:
			s.evict(oldest)
		default:
			s.sweep()
			return
		}
		s.slots[s.head] = nil
		s.head++
	}
}

// sweep compacts s.slots once enough of the session records in it are no longer needed.
func (s *sessions) sweep() {
	if s.head < 64 || s.head < len(s.slots)/2 {
		s.thin()
		return
	}
	s.slots = append(s.slots[:0:0], s.slots[s.head:]...)
	s.head, s.bare = 0, 0
}

// thin compacts s.slots by removing the session records that are no longer needed. It does so only once they make up
// at least half of the slice.
func (s *sessions) thin() {
	if live := s.outcomes + len(s.clients); len(s.slots)-s.head < 2*live+64 {
		return
	}
	var live []*slot
	for _, at := range s.slots[s.head:] {
		if at.refs > 0 || at == s.current {
			live = append(live, at)
		}
	}
	s.slots = live
	s.head = 0
	s.bare = 0
}

// strip discards the results of the oldest writes until the session table is within its byte limit. Their sequence
// numbers stay, so that retries are still recognized.
func (s *sessions) strip() {
	for s.bare = max(s.bare, s.head); s.bytes > s.limits.bytes && s.slots[s.bare] != s.current; s.bare++ {
		if at := s.slots[s.bare]; at.bytes > 0 {
			s.stripOne(at)
		}
	}
}

func (s *sessions) stripOne(at *slot) {
	_, entries, err := parseSlot(keys.AppendSession(nil, at.index), at.data)
	invariant.NoError(err, "read the record of an entry")
	bare := newSlot(at.index, at.time, len(entries))
	for i := range entries {
		bare.data = entries[i].append(bare.data, nil)
	}
	at.data = bare.data
	for _, m := range at.writes {
		if c := s.clients[m.client]; c != nil {
			if k := c.outcomes.find(m.sequence); k != nil && k.slot == at {
				k.from, k.to = 0, 0
			}
		}
	}
	s.bytes -= at.bytes
	at.bytes = 0
	if at.persisted {
		s.fresh = append(s.fresh, at)
	}
}

// evict removes a slot, which holds the outcomes of one log entry's writes. If a client has written nothing since
// that entry, the client is removed from the table too.
//
// The shard can then no longer recognize retries of those writes. To keep them from running twice, evict raises the
// cutoff time s.floor.
func (s *sessions) evict(at *slot) {
	for _, m := range at.writes {
		c := s.clients[m.client]
		if c == nil {
			continue
		}
		if k := c.outcomes.find(m.sequence); k != nil && k.slot == at {
			s.raiseFloor(k.firstSent)
			s.drop(c.outcomes.remove(c.outcomes.search(m.sequence)))
		}
	}
	for _, m := range at.writes {
		if c := s.clients[m.client]; c != nil && c.latest == at {
			s.raiseFloor(c.last)
			delete(s.clients, m.client)
			s.unref(at)
		}
	}
}

func (s *sessions) raiseFloor(to uint64) {
	if to > s.floor {
		s.floor, s.floorChanged = to, true
	}
}

// applyOnce applies a command unless it is a duplicate.
func (m *Machine) applyOnce(c *command.Command, index uint64) (effect.Outcome, error) {
	if c.Step != nil {
		return m.applyStep(c, index)
	}
	// X39. This test cannot be in apply, which also gets transactions in pieces, whose outcomes change the state.
	if m.outcomeUnused && m.lastCommand && c.OnlyValidates() {
		return effect.Outcome{}, nil
	}
	if c.Session.Client == 0 {
		return m.apply(c)
	}
	if out, known := m.lookupRetry(c); known {
		return out, nil
	}
	out, err := m.apply(c)
	if err == nil && !isRetried(out.Refusal) {
		m.sessions.record(c, &out, index, m.state.Time)
	}
	return out, err
}

// lookupRetry is [sessions.lookup] for any command, with or without a session.
func (m *Machine) lookupRetry(c *command.Command) (out effect.Outcome, known bool) {
	switch {
	case c.Session.Client == 0:
		return effect.Outcome{}, false
	case m.predatesReset(c.Session.FirstSent):
		return effect.Outcome{Refusal: effect.SessionExpired}, true
	}
	return m.sessions.lookup(c, m.state.Time)
}

// flushSessions adds the session table's changes to the engine batch. A session record that was both created and
// deleted since the last flush is never written.
func (m *Machine) flushSessions(b engine.Batch) {
	s, space := &m.sessions, m.view.Space()
	for _, at := range s.fresh {
		if at.refs > 0 {
			at.persisted = true
			b.Put(space, keys.AppendSession(m.key[:0], at.index), at.data)
		}
	}
	clear(s.fresh)
	s.fresh = s.fresh[:0]
	for _, index := range s.dead {
		b.Delete(space, keys.AppendSession(m.key[:0], index))
	}
	s.dead = s.dead[:0]
	if s.floorChanged {
		s.floorChanged = false
		b.Put(space, keys.SessionFloor, binary.LittleEndian.AppendUint64(nil, s.floor))
	}
}

func (m *Machine) loadSessions() error {
	s := &m.sessions
	floor, ok, err := m.view.Get(keys.SessionFloor)
	if err != nil {
		return err
	}
	if ok && len(floor) != 8 {
		return errors.New("the floor of the sessions is malformed")
	}
	if ok {
		s.floor = binary.LittleEndian.Uint64(floor)
	}
	it, err := m.Iterate(keys.Session.Bounds())
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if err := s.read(it.Key(), it.Value()); err != nil {
			return fmt.Errorf("sessions: %w", err)
		}
	}
	return it.Err()
}

// read decodes a session record from the engine, and adds its outcomes to the in-memory session table.
func (s *sessions) read(key, value []byte) error {
	at, entries, err := parseSlot(key, value)
	if err != nil {
		return err
	}
	at.persisted = true
	s.slots = append(s.slots, at)
	for i := range entries {
		s.insert(at, &entries[i])
	}
	return nil
}

// isRetried reports whether a refused command will come again with the same sequence, and must then be able to run.
func isRetried(why effect.Refusal) bool {
	return why == effect.EntryBudgetExceeded || why == effect.Locked || why == effect.TxnsFull || why == effect.Gated || why == effect.NotRecalled ||
		why == effect.Frozen
}
