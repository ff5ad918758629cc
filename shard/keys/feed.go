package keys

import (
	"encoding/binary"
	"errors"

	"github.com/miruvor/miruvor/shard/collection"
)

// These constants bound the value that a Change holds, in bytes. If a value is larger, the router reads it from the
// shard when the router delivers the change (F1).
const (
	// MaxStoredValue bounds the values in the stored change history. It is small because every replica writes the
	// history to disk: values of 100 B would make each put cost a fifth more (F13). Changing the limit needs a new
	// feature level.
	MaxStoredValue = 32
	// MaxChangeValue bounds the values in a leader's in-memory copy of the newest changes, which routers read.
	MaxChangeValue = 256
)

// Change is one write of one key in a shard's history.
type Change struct {
	Key []byte
	// Value is nil if the written value was left out of the change. The field Length holds the value's length in
	// either case.
	Value  []byte
	Length int
	Expiry uint64
	// Cause is the command.Kind of the write.
	Cause       uint8
	Deleted     bool
	ExpiryGiven bool // the command specified an expiry
	// Type is the type of the new record, or of the collection that an op has deleted. The change of a collection has
	// no Value. Op is the code of the op that made the change, if any (C21).
	Type collection.Type
	Op   collection.Code
	// Edit says which elements of a large collection have changed (B10). It describes the difference from an earlier
	// version of the collection, namely the change's version minus the field EditAge. EditAge is zero if the change
	// has no edit.
	Edit    []byte
	EditAge uint64
}

// LacksValue reports whether the change wrote a string whose value was left out of the Change.
func (c *Change) LacksValue() bool { return len(c.Value) < c.Length }

// A change is encoded as follows. Integers are unsigned varints. Its version follows from its place.
//
//	cause u8, flags u8
//	type u8 and op u8, if flagged
//	length, key
//	expiry, if flagged
//	if flagged: the edit's age, its length, and the edit
//	for a string that is not deleted: the value's length, and the value unless that is
//	above MaxChangeValue or flagged as left out
const (
	changeDeleted = 1 << iota
	changeExpires
	changeExpiryGiven
	changeOfCollection
	changeLeavesOutValue
	changeHasEdit
)

var errShortChange = errors.New("a change ends early")

// AppendChange encodes a change. It includes the value only if the value has at most maxValue bytes.
func AppendChange(b []byte, c *Change, maxValue int) []byte {
	var flags byte
	if c.Type == collection.String && maxValue < c.Length && c.Length <= MaxChangeValue {
		flags |= changeLeavesOutValue
	}
	if c.Deleted {
		flags |= changeDeleted
	}
	if c.Expiry != 0 {
		flags |= changeExpires
	}
	if c.ExpiryGiven {
		flags |= changeExpiryGiven
	}
	if c.EditAge != 0 {
		flags |= changeHasEdit
	}
	if c.Type == collection.String && c.Op == 0 {
		b = append(b, c.Cause, flags)
	} else {
		b = append(b, c.Cause, flags|changeOfCollection, byte(c.Type), byte(c.Op))
	}
	b = binary.AppendUvarint(b, uint64(len(c.Key)))
	b = append(b, c.Key...)
	if c.Expiry != 0 {
		b = binary.AppendUvarint(b, c.Expiry)
	}
	if c.EditAge != 0 {
		b = binary.AppendUvarint(b, c.EditAge)
		b = binary.AppendUvarint(b, uint64(len(c.Edit)))
		b = append(b, c.Edit...)
	}
	if c.Deleted || c.Type != collection.String {
		return b
	}
	b = binary.AppendUvarint(b, uint64(c.Length))
	if c.Length > min(maxValue, MaxChangeValue) {
		return b
	}
	return append(b, c.Value...)
}

// ParseChange decodes the first change of b into c, which then points into b.
func ParseChange(b []byte, c *Change) (rest []byte, err error) {
	if len(b) < 2 {
		return nil, errShortChange
	}
	flags := b[1]
	*c = Change{Cause: b[0], Deleted: flags&changeDeleted != 0, ExpiryGiven: flags&changeExpiryGiven != 0}
	b = b[2:]
	if flags&changeOfCollection != 0 {
		if len(b) < 2 {
			return nil, errShortChange
		}
		c.Type, c.Op = collection.Type(b[0]), collection.Code(b[1])
		b = b[2:]
	}
	var ok bool
	if c.Key, b, ok = cutBytes(b); !ok {
		return nil, errShortChange
	}
	if flags&changeExpires != 0 {
		if c.Expiry, b, ok = cutUvarint(b); !ok {
			return nil, errShortChange
		}
	}
	if flags&changeHasEdit != 0 {
		if c.EditAge, b, ok = cutUvarint(b); ok {
			c.Edit, b, ok = cutBytes(b)
		}
		if !ok {
			return nil, errShortChange
		}
	}
	if c.Deleted || c.Type != collection.String {
		return b, nil
	}
	length, b, ok := cutUvarint(b)
	c.Length = int(uint32(length))
	switch {
	case ok && (c.Length > MaxChangeValue || flags&changeLeavesOutValue != 0):
		return b, nil
	case !ok || c.Length > len(b):
		return nil, errShortChange
	}
	c.Value = b[:c.Length:c.Length]
	return b[c.Length:], nil
}

// cutBytes reads a length-prefixed byte string from the start of b.
func cutBytes(b []byte) (taken, rest []byte, ok bool) {
	length, b, ok := cutUvarint(b)
	if !ok || length > uint64(len(b)) {
		return nil, nil, false
	}
	return b[:length:length], b[length:], true
}

func cutUvarint(b []byte) (v uint64, rest []byte, ok bool) {
	v, n := binary.Uvarint(b)
	return v, b[max(n, 0):], n > 0
}

// Page is a sequence of changes on its way from a store to a router. Each encoded change is preceded by an unsigned
// varint: its version minus the version of the previous change.
type Page struct {
	Bytes []byte
	// Version is the version of the change that Add has last appended, or that Next has last removed.
	Version uint64
}

// Add appends an encoded change.
func (p *Page) Add(version uint64, change []byte) {
	p.Bytes = append(binary.AppendUvarint(p.Bytes, version-p.Version), change...)
	p.Version = version
}

// Next removes the first change and decodes it into c. The page must not be empty.
func (p *Page) Next(c *Change) (err error) {
	difference, rest, ok := cutUvarint(p.Bytes)
	if !ok || difference == 0 {
		return errors.New("a change has no version above the one before")
	}
	p.Version += difference
	p.Bytes, err = ParseChange(rest, c)
	return err
}

// AppendHistory appends the key of the record with this number in the history.
func AppendHistory(b []byte, number uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, byte(History)), number)
}

// ParseHistory returns the number in a key under History.
func ParseHistory(key []byte) (number uint64, err error) {
	if len(key) != 9 {
		return 0, errors.New("the key of a record of the history is malformed")
	}
	return binary.BigEndian.Uint64(key[1:]), nil
}
