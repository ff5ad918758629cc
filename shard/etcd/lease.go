package etcd

import (
	"bytes"
	"errors"
	"math"

	"github.com/miruvor/miruvor/shard/internal/grace"
)

// Lease is an `l` record. A lease exists as long as this record does, even if its timer has expired.
type Lease struct {
	// TTL is in seconds.
	TTL int64
	// Keys and KeyBytes are the number and the total length of the attached keys.
	Keys, KeyBytes int
}

// Encode returns the value of the record.
func (l *Lease) Encode() []byte {
	e := newEncoder(15)
	e.uint(uint64(l.TTL))
	e.count(l.Keys)
	e.count(l.KeyBytes)
	return e
}

// DecodeLease is the inverse of [Lease.Encode].
func DecodeLease(b []byte) (Lease, error) {
	d := newDecoder(b)
	l := Lease{TTL: int64(d.upTo(MaxTTL)), Keys: int(d.upTo(MaxKeys)), KeyBytes: int(d.upTo(MaxKeyBytes))}
	d.require(l.TTL > 0)
	return l, d.finish("a lease")
}

// TTLMs returns the TTL in ms.
func (l *Lease) TTLMs() uint64 { return uint64(l.TTL) * 1000 }

// AttachmentValue returns the value of an `a` record, whose key says everything.
func AttachmentValue() []byte { return []byte{Format} }

// Timer is a `t` record. The record's expiry is the lease's deadline. Plain reads hide an expired record, so a reader that
// finds a lease without a timer must take it for one with no time left.
type Timer struct {
	// Extensions counts how often the timer has been set again since the last renewal (E9).
	Extensions uint8
}

// Encode returns the value of the record.
func (t Timer) Encode() []byte {
	e := newEncoder(1)
	e.uint(uint64(t.Extensions))
	return e
}

// DecodeTimer is the inverse of [Timer.Encode].
func DecodeTimer(b []byte) (Timer, error) {
	d := newDecoder(b)
	t := Timer{Extensions: uint8(d.upTo(math.MaxUint8))}
	return t, d.finish("a timer")
}

// LeaseOfTimer returns the key of the lease that a record is the timer of.
func LeaseOfTimer(record []byte) (leaseKey []byte, isTimer bool) {
	if !IsTimer(record) {
		return nil, false
	}
	prefix, _ := PrefixOf(record)
	id, _ := prefix.idOf(record, timerTag)
	return prefix.Lease(id), true
}

// IsRenewal reports whether an encoded command is a Renew, without decoding the rest.
func IsRenewal(encoded []byte) bool {
	d := newDecoder(encoded)
	return d.uint() == uint64(Renew)
}

func (m *machine) setTimer(id int64, afterMs uint64, t Timer) error {
	return m.records.PutTimer(m.prefix.Timer(id), t.Encode(), m.nowMs+afterMs)
}

func (m *machine) lease(id int64) (Lease, error) {
	r, found, err := m.records.Get(m.prefix.Lease(id))
	switch {
	case err != nil:
		return Lease{}, err
	case !found:
		return Lease{}, LeaseNotFound
	}
	return DecodeLease(r.Value)
}

func (m *machine) grant(id, ttl int64) (Outcome, error) {
	if id == 0 {
		return Outcome{}, LeaseNotFound
	}
	switch _, err := m.lease(id); {
	case err == nil:
		return Outcome{}, LeaseExists
	case !errors.Is(err, LeaseNotFound):
		return Outcome{}, err
	}
	l := Lease{TTL: max(ttl, MinTTL)}
	if err := m.records.Insert(m.prefix.Lease(id), l.Encode()); err != nil {
		return Outcome{}, err
	}
	return Outcome{TTL: l.TTL}, m.setTimer(id, l.TTLMs(), Timer{})
}

// renew writes only the timer, so it wakes no watch. It also saves a lease whose timer has expired but is not reaped yet,
// because no client has seen that lease end.
func (m *machine) renew(id int64) (Outcome, error) {
	l, err := m.lease(id)
	if err != nil {
		return Outcome{}, err
	}
	return Outcome{TTL: l.TTL}, m.setTimer(id, l.TTLMs(), Timer{})
}

// revoke deletes a lease, and its keys in their order and in one revision.
func (m *machine) revoke(id int64) (Outcome, error) {
	r := m.nextRevision()
	l, err := r.lease(id)
	if err != nil {
		return Outcome{}, err
	}
	if m.exceedsStep(l.Keys) {
		return m.beginRevocation(id, l.Keys)
	}
	keys, err := m.attached(id, nil, MaxKeys)
	if err != nil {
		return Outcome{}, err
	}
	if err := r.deleteAttached(id, keys); err != nil {
		return Outcome{}, err
	}
	r.forget(id)
	if err := r.commit(); err != nil {
		return Outcome{}, err
	}
	if err := m.records.Delete(m.prefix.Lease(id)); err != nil {
		return Outcome{}, err
	}
	return Outcome{Deleted: []uint32{uint32(len(keys))}}, m.records.Delete(m.prefix.Timer(id))
}

// attached returns the keys of a lease from one on, up to one more than "most".
func (m *machine) attached(id int64, from []byte, most int) (keys [][]byte, err error) {
	_, end := m.prefix.Attachments(id)
	err = m.records.Walk(m.prefix.Attachment(id, from), end, func(record, _ []byte) bool {
		keys = append(keys, bytes.Clone(m.prefix.KeyOfAttachment(record)))
		return len(keys) <= most
	})
	return keys, err
}

func (r *revision) deleteAttached(id int64, keys [][]byte) error {
	for _, key := range keys {
		was, err := r.m.entry(key)
		if err != nil {
			return err
		}
		if was.Lease != id {
			return Damaged
		}
		if err := r.delete(key, &was); err != nil {
			return err
		}
	}
	return nil
}

// expire handles the timer of a lease (E9).
func (m *machine) expire(id int64, graceMs uint64) error {
	r, _, err := m.records.Get(m.prefix.Timer(id))
	if err != nil {
		return err
	}
	t, _ := DecodeTimer(r.Value) // A damaged timer counts as one that was not extended.
	afterMs := grace.Lease{LateMs: m.nowMs - min(m.nowMs, r.ExpiryMs), LeftMs: graceMs, Extensions: t.Extensions}.ExtensionMs()
	awaitsRestart := m.head.NextRestart != 0 && uint64(id) >= m.head.NextRestart
	switch {
	case awaitsRestart:
		_, err = m.renew(id)
	case afterMs > 0:
		err = m.setTimer(id, afterMs, Timer{Extensions: t.Extensions + 1})
	case m.head.Divided:
		err = Busy
	default:
		_, err = m.revoke(id)
	}
	if errors.Is(err, Busy) {
		return m.postpone(id, t)
	}
	if _, refused := refusalOf(err); refused { // Trying again would not help, and a restore restarts the timer.
		return m.records.Delete(m.prefix.Timer(id))
	}
	return err
}

// restartTimers gives the next leases their whole TTL after a jump. Their timers may have ended, or be missing from a
// backup.
func (m *machine) restartTimers() error {
	type restart struct {
		id    int64
		ttlMs uint64
	}
	var restarts []restart
	start := m.prefix.Lease(int64(m.head.NextRestart))
	_, end := m.prefix.Leases()
	m.head.NextRestart = 0
	err := m.records.Walk(start, end, func(record, value []byte) bool {
		id, ok := m.prefix.LeaseOf(record)
		l, err := DecodeLease(value)
		switch {
		case !ok || err != nil: // Commands that need this lease report the damage.
		case len(restarts) == restartedTimers.Get():
			m.head.NextRestart = uint64(id)
		default:
			restarts = append(restarts, restart{id, l.TTLMs()})
		}
		return m.head.NextRestart == 0
	})
	for i := 0; i < len(restarts) && err == nil; i++ {
		err = m.setTimer(restarts[i].id, restarts[i].ttlMs, Timer{})
	}
	return err
}
