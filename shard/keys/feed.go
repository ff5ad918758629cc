package keys

import (
	"encoding/binary"
	"errors"

	"github.com/miruvor/miruvor/shard/collection"
)

// These constants limit the size in bytes of a value in a shard's change history, from which watches are served. A
// larger value is left out of the history. The router then has to read it from the shard before notifying a watch
// (F1).
const (
	// MaxStoredValue limits the values in the history of writes that a shard keeps on disk for watches. A value with
	// more bytes is left out. The limit is low, because every replica must write the history. Including values of 100
	// B would make a put 20 % more expensive (F13). Changing the limit needs a new feature level.
	MaxStoredValue = 32
	// MaxChangeValue is a size limit in bytes. A leader keeps recent writes in memory to serve watches, but leaves
	// out any value above this size.
	MaxChangeValue = 256
)

// Change describes one write to one key. A shard keeps a history of Changes, from which it serves watches.
type Change struct {
	Key []byte
	// Value is the written value, or nil if it was left out to save space. Length is the written value's length in
	// either case.
	Value  []byte
	Length int
	Expiry uint64
	// Cause is the command.Kind of the write.
	Cause       uint8
	Deleted     bool
	ExpiryGiven bool // the command specified an expiry
	// Type is the key's type, such as string or hash. If an op has deleted a collection, Type is the type that the
	// collection had. Op is the op that made the change, such as HSET. It is zero for other writes, such as a put
	// (C21).
	Type collection.Type
	Op   collection.Code
	// Edit lets a backup copy only the changed elements of a large collection (B10). It lists the removals and
	// insertions since an earlier version of the key. EditAge is this change's version minus that earlier version, or
	// zero if there is no Edit.
	Edit    []byte
	EditAge uint64
	// Remaining counts the changes from this one to the end of its commit, so it is 1 for the last (F23). It is zero
	// for a change that was recorded below past.WholeCommits.
	Remaining uint64
	// Kept is the number under which the shard has kept the value apart from the history, or zero (F24).
	Kept uint64
}

// LacksValue reports whether c describes the write of a string, but omits the written value.
func (c *Change) LacksValue() bool { return len(c.Value) < c.Length }

// These flags are part of an encoded Change, which has the layout below. Integers are unsigned varints unless marked
// u8. The change's version is stored separately.
//
//	Cause (u8)
//	the flags (u8)
//	if changeOfCollection: Type (u8) and Op (u8)
//	the key's length, and the key
//	if changeExpires: Expiry
//	if changeInCommit: Remaining and Kept
//	if changeHasEdit: EditAge, the length of Edit, and Edit
//	for a string that is not deleted: the value's length, and the value
//
// If the value exceeds MaxChangeValue, or changeLeavesOutValue is set, only the value's length is stored.
const (
	changeDeleted = 1 << iota
	changeExpires
	changeExpiryGiven
	changeOfCollection
	changeLeavesOutValue
	changeHasEdit
	changeEndsCommit // Remaining is 1, and no value is kept
	changeInCommit
)

var errShortChange = errors.New("a change ends early")

// AppendChange encodes one write for a shard's change history, and appends it to b. It leaves out a value that is
// longer than maxValue or MaxChangeValue bytes.
func AppendChange(b []byte, c *Change, maxValue int) []byte {
	var flags byte
	leftOut := c.Length > min(maxValue, MaxChangeValue) || c.LacksValue()
	if c.Type == collection.String && leftOut && c.Length <= MaxChangeValue {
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
	if c.Remaining > 1 || c.Kept != 0 {
		flags |= changeInCommit
	} else if c.Remaining == 1 {
		flags |= changeEndsCommit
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
	if flags&changeInCommit != 0 {
		b = binary.AppendUvarint(binary.AppendUvarint(b, c.Remaining), c.Kept)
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
	if leftOut {
		return b
	}
	return append(b, c.Value...)
}

// ParseChange decodes the first Change in b into c, and returns the remaining bytes. c then shares memory with b.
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
	if flags&changeEndsCommit != 0 {
		c.Remaining = 1
	}
	if flags&changeInCommit != 0 {
		if c.Remaining, b, ok = cutUvarint(b); ok {
			c.Kept, b, ok = cutUvarint(b)
		}
		if !ok {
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

// Page is a list of encoded Changes, which a store sends to a router for watches. Each change is preceded by its
// version, as a difference in an unsigned varint. For example, the versions 100, 101 and 105 are stored as 100, 1 and
// 4.
type Page struct {
	Bytes []byte
	// Version is the version of the last change that was appended with Page.Add, or read with Page.Next.
	Version uint64
}

// Add appends an encoded Change to the page, together with the change's version.
func (p *Page) Add(version uint64, change []byte) {
	p.Bytes = append(binary.AppendUvarint(p.Bytes, version-p.Version), change...)
	p.Version = version
}

// Next decodes the next write from a page of a shard's change history into c, and advances the page. The page must
// not be empty.
func (p *Page) Next(c *Change) (err error) {
	difference, rest, ok := cutUvarint(p.Bytes)
	if !ok || difference == 0 {
		return errors.New("a change has no version above the one before")
	}
	p.Version += difference
	p.Bytes, err = ParseChange(rest, c)
	return err
}

// AppendHistory appends the engine key of one record in the shard's history of changes. These records are numbered.
func AppendHistory(b []byte, number uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, byte(History)), number)
}

// AppendKeptValue appends the engine key of a kept value (F24). These keys follow those of the history's records. They
// share the prefix History, so that splits and the verification of replicas treat both alike.
func AppendKeptValue(b []byte, number uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, byte(History), 0xff), number)
}

// ParseHistory decodes the engine key of a change history record, and returns the record's number.
func ParseHistory(key []byte) (number uint64, err error) {
	if len(key) != 9 {
		return 0, errors.New("the key of a record of the history is malformed")
	}
	return binary.BigEndian.Uint64(key[1:]), nil
}
