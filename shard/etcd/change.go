package etcd

import "slices"

// Entry is the state of a key after one of its changes, without the value. The entry of its latest change is the key's
// `k` record, or without one its `d` record (E17).
type Entry struct {
	// At is the position of the change, so At.Revision is etcd's mod_revision.
	At Position
	// Create is etcd's create_revision. A deletion has zero in it, and in Version, Lease and Size.
	Create  int64
	Version int64
	Lease   int64
	// Size is the length of the value.
	Size int

	// Previous is the position of the key's previous change, or zero. If Version is 1, that change was a deletion.
	Previous Position
	// Skips are the positions of the latest 16th, 256th and 4,096th change of the key before this one, or zero.
	Skips [len(skipStrides)]Position
	// Serial counts the earlier changes of the key, modulo 4,096.
	Serial uint16
}

var skipStrides = [...]uint16{16, 256, serials}

const serials = 4096

// Exists reports whether the key has a value. It is false for a deletion, and for the zero entry.
func (e *Entry) Exists() bool { return e.Version != 0 }

// Replaces reports whether the key had a value before this change. That value is in the [Change] at Previous.
func (e *Entry) Replaces() bool { return e.Version != 1 && e.Previous != Position{} }

// Hop rewinds a key whose entry is not before a read's bound. It returns the position of the next [Change] to read, or
// false if the key did not exist at the bound. The result is the change that the read sees if it is before the bound.
// Otherwise hop again from its entry.
//
// Hop never returns a deletion before the bound, because trimming may have removed it.
func (e *Entry) Hop(bound Position) (Position, bool) {
	for _, skip := range slices.Backward(e.Skips[:]) {
		if skip != (Position{}) && !skip.Before(bound) {
			return skip, true
		}
	}
	return e.Previous, e.Replaces() || (e.Previous != Position{} && !e.Previous.Before(bound))
}

// Existed reports whether the key had a value at a read's bound, if this entry can tell. That spares a count most hops.
// The entry must be the key's latest, or the result of hops from it.
func (e *Entry) Existed(bound Position) (existed, known bool) {
	switch {
	case e.At.Before(bound):
		return e.Exists(), true
	case e.Exists() && e.Create < bound.Revision:
		return true, true
	case e.Previous.Before(bound):
		return e.Replaces(), true
	}
	return false, false
}

// successor returns the entry of a deletion that follows e, which is zero for a key without an entry.
func (e *Entry) successor(at Position) Entry {
	if e.At == (Position{}) {
		return Entry{At: at}
	}
	next := Entry{At: at, Previous: e.At, Skips: e.Skips, Serial: (e.Serial + 1) % serials}
	for i, stride := range skipStrides {
		if (e.Serial+1)%stride == 0 {
			next.Skips[i] = e.At
		}
	}
	return next
}

const usualEntryBytes = 47

// Encode returns the value of a `k` or `d` record.
func (e *Entry) Encode() []byte {
	out := newEncoder(usualEntryBytes)
	out.entry(e)
	return out
}

// DecodeEntry is the inverse of [Entry.Encode].
func DecodeEntry(b []byte) (Entry, error) {
	d := newDecoder(b)
	e := d.entry()
	return e, d.finish("a key's entry")
}

func (e *encoder) entry(v *Entry) {
	e.position(v.At)
	e.uint(uint64(v.Version))
	if v.Exists() {
		e.uint(uint64(v.At.Revision - v.Create))
		e.int(v.Lease)
		e.count(v.Size)
	}
	e.uint(uint64(v.Serial))
	e.earlier(v.Previous, v.At)
	for _, skip := range v.Skips {
		e.earlier(skip, v.At)
	}
}

func (d *decoder) entry() Entry {
	e := Entry{At: d.position(), Version: d.revision()}
	d.require(e.At.Revision > 0)
	if e.Exists() {
		e.Create = e.At.Revision - int64(d.upTo(uint64(e.At.Revision)))
		e.Lease, e.Size = d.int(), int(d.upTo(MaxValue))
	}
	e.Serial, e.Previous = uint16(d.upTo(serials-1)), d.earlier(e.At)
	for i := range e.Skips {
		e.Skips[i] = d.earlier(e.At)
	}
	return e
}

// Change is an `r` record. It is both a key's value and the event that a watch gets.
type Change struct {
	Entry
	// TimeMs is the shard's time of the change.
	TimeMs uint64
	// PreviousSize is the length of the value that the change has replaced.
	PreviousSize int
	Key, Value   []byte
}

// Encode returns the value of the record. It takes Size from the value.
func (c *Change) Encode() []byte {
	entry := c.Entry
	entry.Size = len(c.Value)
	e := newEncoder(usualEntryBytes + 16 + len(c.Key) + len(c.Value))
	e.entry(&entry)
	e.uint(c.TimeMs)
	e.count(c.PreviousSize)
	e.bytes(c.Key)
	return append(e, c.Value...)
}

// DecodeChange is the inverse of [Change.Encode]. The key and the value point into b.
func DecodeChange(b []byte) (Change, error) {
	d := newDecoder(b)
	c := Change{Entry: d.entry(), TimeMs: d.uint(), PreviousSize: int(d.upTo(MaxValue)), Key: d.bytes()}
	c.Value = d.take(c.Size)
	d.require(0 < len(c.Key) && len(c.Key) <= MaxKey)
	return c, d.finish("a change")
}
