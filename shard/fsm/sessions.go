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

// sessions is the table by which a retried write takes effect once and returns its first outcome (R36). The shard
// stores the outcome of each (client, sequence) until the client acknowledges that outcome. It also stores each
// client's latest acknowledgement. There is one record per log entry, under keys.Session; sessionlog.go has the
// format.
//
// A record is deleted when it holds neither a live outcome nor a client's latest acknowledgement. The table is
// bounded. Above the byte limit, the oldest outcomes are emptied but their sequence numbers stay, which still
// prevents a second apply. Above the count limits, the oldest record is evicted, and the field floor rises to the
// newest first_sent time in that record. A write with an unknown sequence number is not applied if it was first sent
// at or before that time. Eviction can thus make an outcome unknown, but never wrong.
//
// The table depends only on the applied entries, and is the same after a reload. Otherwise replicas would diverge.
type sessions struct {
	limits  sessionLimits
	level   level.Level // the shard's feature level
	floor   uint64
	clients map[uint64]*sessionClient
	// slots holds the session records, oldest first. A record counts as deleted if its position is below the field
	// head, or if it has no references.
	slots []*slot
	head  int
	// bare is a position in the field slots. The outcomes of all records before that position have been emptied to
	// save bytes.
	bare int
	// outcomes is the number of live outcomes, and the field bytes is their total size.
	outcomes, bytes int

	// current is the record of the entry that is being applied. It is nil until that entry has a write with a
	// session.
	current      *slot
	writes       int // the number of writes in the entry that is being applied
	scratch      []byte
	fresh        []*slot  // the records to write at the next flush
	dead         []uint64 // indexes of records to delete at the next flush
	floorChanged bool     // set if the field floor has risen since the last flush
}

// sessionLimits bound the session table of a shard. The limits affect the outcomes of writes, so all replicas must
// use the same values. Like the limits of commands, they are part of the entry format.
type sessionLimits struct {
	outcomes, bytes, clients int
	// retention is the age at which a record is evicted, in ms of the shard's time. A write that was first sent more
	// than retention/2 ago is not applied.
	retention uint64
}

var defaultSessionLimits = sessionLimits{outcomes: 32 << 10, bytes: 8 << 20, clients: 8 << 10, retention: SessionRetention}

// sessionClient is the latest state of a client.
type sessionClient struct {
	acknowledged uint64 // the client will not retry lower sequence numbers
	last         uint64 // the highest first_sent that the client has used
	latest       *slot  // the session record that stores the two fields above
	outcomes     storedOutcomes
}

// slot is the session record of one log entry.
type slot struct {
	index uint64
	time  uint64 // the shard's time at the entry
	data  []byte // the encoded record
	// refs counts the record's live outcomes, plus the clients for which this is the latest record.
	refs      int
	bytes     int // the total size of the record's live outcomes
	writes    []sequenceOf
	persisted bool // written to the space
}

type sequenceOf struct{ client, sequence uint64 }

func newSessions(l sessionLimits) sessions {
	return sessions{limits: l, clients: map[uint64]*sessionClient{}}
}

// lookup finds an earlier attempt of a write, and returns that attempt's outcome. It returns the refusal
// SessionExpired if such an outcome may have been removed from the table.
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
	if len(s.scratch) > MaxOutcomeBytes { // otherwise each replica would keep this large buffer
		s.scratch = nil
	}
	return s.scratch
}

// keeps reports whether an outcome is small enough to be stored, and whether the record of the current
// entry has room for it.
func (s *sessions) keeps(c *command.Command, out *effect.Outcome) (small, room bool) {
	bytes := len(s.encode(c, out))
	return bytes > 0, s.current == nil || len(s.current.data)+maxEntryHeadBytes+bytes <= maxSlotBytes
}

// insert adds one write of a session record to the table.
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
	for len(c.outcomes) > 0 && c.outcomes[0].sequence < c.acknowledged {
		s.drop(c, 0)
	}
}

// drop removes the outcome at a position.
func (s *sessions) drop(c *sessionClient, position int) {
	k := c.outcomes.remove(position)
	s.outcomes--
	s.bytes -= k.to - k.from
	k.slot.bytes -= k.to - k.from
	s.unref(k.slot)
}

// unref releases one reference to a slot.
func (s *sessions) unref(at *slot) {
	if at == nil {
		return
	}
	at.refs--
	if at.refs == 0 && at != s.current && at.persisted {
		s.dead = append(s.dead, at.index)
	}
}

// finishEntry closes the session record of the current log entry, and enforces the limits of the table.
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

// sweep removes deleted records from s.slots once enough of them have accumulated.
func (s *sessions) sweep() {
	if s.head < 64 || s.head < len(s.slots)/2 {
		s.thin()
		return
	}
	s.slots = append(s.slots[:0:0], s.slots[s.head:]...)
	s.head, s.bare = 0, 0
}

// thin removes the unreferenced records from the middle of s.slots, once they are the majority.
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

// strip empties the oldest outcomes until the table is within its byte limit.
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

// evict removes a record that is still referenced. It also forgets each client whose latest record this is.
func (s *sessions) evict(at *slot) {
	for _, m := range at.writes {
		c := s.clients[m.client]
		if c == nil {
			continue
		}
		if k := c.outcomes.find(m.sequence); k != nil && k.slot == at {
			s.raiseFloor(k.firstSent)
			s.drop(c, c.outcomes.search(m.sequence))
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
	if c.Session.Client == 0 {
		return m.apply(c)
	}
	if out, known := m.sessions.lookup(c, m.state.Time); known {
		return out, nil
	}
	out, err := m.apply(c)
	if err == nil && out.Refusal != effect.EntryBudgetExceeded && out.Refusal != effect.Locked {
		m.sessions.record(c, &out, index, m.state.Time)
	}
	return out, err
}

// flushSessions writes the table's changes. Records created and deleted within the batch are
// never written.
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

// loadSessions reads the session table from the engine.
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
	it, err := m.view.Iterate(keys.Session.Bounds())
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

// read adds a stored record to the table.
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
