package collection

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"github.com/miruvor/miruvor/shard/number"
)

// A field that expires has two more entries, which follow all fields in the tree (C29):
//
//	byExpiry, the time, the field's key    no value
//	byField, the field's key               the time
//
// A hash without such fields thus has the bytes that it had before fields could expire. No op but HReap
// looks at whether a field has expired. The caller runs HReap first, as a write of its own.

// The ops on the expiry of fields. The first four reply as the Redis commands of their names.
const (
	HExpire     Code = 31 // Args: fields. Ints: ms. Flags: ExpireAt and at most one condition
	HPersist    Code = 32 // Args: fields
	HPTTL       Code = 33 // Args: fields
	HPExpiresAt Code = 34 // Args: fields
	HReap       Code = 35 // removes expired fields, and replies 1 if some remain
)

// The flags of HExpire.
const (
	ExpireAt = 1 << iota // the time counts from 1970
	ExpireNX
	ExpireXX
	ExpireGT
	ExpireLT
)

// MaxFieldExpiry is the latest expiry time that Redis allows for a field, in ms since 1970.
const MaxFieldExpiry = 1<<46 - 1

const (
	// These prefixes sort after the keys of all fields. A field's key begins with a hash of only nameHashBits bits,
	// padded with zeros, so the key cannot begin with seven 0xff bytes.
	byExpiry    = "\xff\xff\xff\xff\xff\xff\xff\x00"
	byField     = "\xff\xff\xff\xff\xff\xff\xff\x01"
	expiryBytes = 8
	// reapWork bounds the work of one HReap, to about a thousand fields of a large hash.
	reapWork = 4 << 20
)

// These are the indexes of a hash's further counters in header.counters.
const (
	expiringFields = nextInsertion + 1 + iota
	firstExpiry
)

// NoSuchField is what the ops reply for a field that does not exist.
const NoSuchField = -2

// The replies of the expiry ops for a field that exists.
const (
	neverExpires = -1
	expiryKept   = 0
	expirySet    = 1
	fieldDeleted = 2
)

// FirstFieldExpiry returns the earliest expiry of a hash's fields, or zero if none expires. It also returns zero
// while the hash is still being loaded piece by piece.
func FirstFieldExpiry(body []byte) uint64 {
	d := decoder{rest: body}
	if d.number() != 0 || d.number() <= firstExpiry {
		return 0
	}
	for range firstExpiry {
		d.number()
	}
	return d.number()
}

// ExpiresFields reports whether an encoded op needs level.FieldExpiry.
func ExpiresFields(encoded []byte) bool {
	if code := CodeOf(encoded); code != Load {
		return code >= HExpire && code <= HReap
	}
	op, _ := ParseOp(encoded) // a malformed op changes nothing
	d := decoder{rest: op.Arg(0)}
	if parsePieceHeader(&d).Type != Hash {
		return false
	}
	for range d.count() {
		if d.count() > 2 {
			return true
		}
		d.word()
		d.word()
	}
	return false
}

// expiryEntries returns how many entries of the tree store the expiry times of fields. Those entries follow all
// fields.
func (c *call) expiryEntries() uint64 {
	if c.typ != Hash {
		return 0
	}
	return 2 * c.counters[expiringFields]
}

func expiryKey(at uint64, key []byte) []byte {
	return append(binary.BigEndian.AppendUint64([]byte(byExpiry), at), key...)
}

func splitExpiryKey(b []byte) (at uint64, key []byte) {
	return binary.BigEndian.Uint64(b[len(byExpiry):]), b[len(byExpiry)+expiryBytes:]
}

func fieldIndexKey(key []byte) []byte { return slices.Concat([]byte(byField), key) }

// expiryOf returns when a field expires, or zero if it never does.
func (c *call) expiryOf(key []byte) uint64 {
	if c.expiryEntries() == 0 {
		return 0
	}
	e, found := c.tree.Get(fieldIndexKey(key))
	if !found {
		return 0
	}
	at, _ := binary.Uvarint(e.Prefix())
	return at
}

// addExpiry gives an expiry to a field, which must not have one yet.
func (c *call) addExpiry(key []byte, at uint64) {
	c.tree.Put(expiryKey(at, key), nil)
	c.tree.Put(fieldIndexKey(key), binary.AppendUvarint(nil, at))
	c.counters[expiringFields]++
	if first := c.counters[firstExpiry]; first == 0 || at < first {
		c.counters[firstExpiry] = at
	}
}

// clearExpiry removes the expiry of a field, and reports whether it had one.
func (c *call) clearExpiry(key []byte) bool {
	at := c.expiryOf(key)
	if at == 0 {
		return false
	}
	c.tree.Delete(expiryKey(at, key))
	c.tree.Delete(fieldIndexKey(key))
	c.counters[expiringFields]--
	switch {
	case c.counters[expiringFields] == 0:
		c.counters[firstExpiry] = 0
	case at == c.counters[firstExpiry]:
		c.counters[firstExpiry], _ = splitExpiryKey(c.tree.At(c.members()).Key)
	}
	return true
}

// replyPerField replies with a number for each field that the op names.
func (c *call) replyPerField(op *Op, ofExisting func(key []byte) int64) error {
	c.reply.Begin(KindArray)
	for _, name := range op.Args {
		if f := c.findField(name); f.exists {
			c.reply.Int(ofExisting(f.key))
		} else {
			c.reply.Int(NoSuchField)
		}
	}
	c.reply.End()
	return nil
}

func hashExpire(c *call, op *Op) error {
	at := uint64(min(max(op.Int(0), 0), MaxFieldExpiry))
	if !op.Has(ExpireAt) {
		at = min(c.now+at, MaxFieldExpiry)
	}
	return c.replyPerField(op, func(key []byte) int64 {
		if !mayExpire(op, c.expiryOf(key), at) {
			return expiryKept
		}
		c.clearExpiry(key)
		if at <= c.now {
			c.tree.Delete(key)
			return fieldDeleted
		}
		c.addExpiry(key, at)
		return expirySet
	})
}

// mayExpire tests the condition (NX, XX, GT or LT) of HExpire. A field without an expiry counts as expiring later
// than any time.
func mayExpire(op *Op, old, at uint64) bool {
	switch {
	case op.Has(ExpireNX):
		return old == 0
	case op.Has(ExpireXX):
		return old != 0
	case op.Has(ExpireGT):
		return old != 0 && at > old
	case op.Has(ExpireLT):
		return old == 0 || at < old
	}
	return true
}

func hashPersist(c *call, op *Op) error {
	return c.replyPerField(op, func(key []byte) int64 {
		if !c.clearExpiry(key) {
			return neverExpires
		}
		return expirySet
	})
}

func hashExpiries(c *call, op *Op) error {
	return c.replyPerField(op, func(key []byte) int64 {
		switch at := int64(c.expiryOf(key)); {
		case at == 0:
			return neverExpires
		case op.Code == HPTTL:
			// Report at least 1 ms. A router may be running the op on a hash that it read before the field expired.
			return max(at-int64(c.now), 1)
		default:
			return at
		}
	})
}

func hashReap(c *call, _ *Op) error {
	due := func() bool { return c.expiryEntries() > 0 && c.counters[firstExpiry] <= c.now }
	if afterExpired, _ := c.tree.Rank(expiryKey(c.now+1, nil)); afterExpired == 2*c.members() {
		c.tree.Remove(0, c.tree.Len()) // all fields have expired, so their nodes need not be read
		c.header = header{}
	}
	for first := true; due() && (first || c.tree.Work() < reapWork); first = false {
		_, key := splitExpiryKey(c.tree.At(c.members()).Key)
		c.clearExpiry(key)
		c.tree.Delete(key)
	}
	c.reply.Bool(due())
	return nil
}

// withExpiry adds the field's expiry, if it has one, to its element in a dump.
func (c *call) withExpiry(e Element, key []byte) Element {
	if at := c.expiryOf(key); at != 0 {
		return append(e, strconv.AppendUint(nil, at, 10))
	}
	return e
}

// FieldExpiry returns the expiry time in an element of a hash, or zero if the element has no valid expiry.
func (e Element) FieldExpiry() uint64 {
	if len(e) != 3 {
		return 0
	}
	at, ok := number.ParseInteger(e[2])
	if !ok || at < 1 || at > MaxFieldExpiry {
		return 0
	}
	return uint64(at)
}

// loadExpiry sets the expiry of a field that is being loaded. If that time has already passed, the field is removed
// only after the hash's last piece is loaded.
func (c *call) loadExpiry(e Element) error {
	at := e.FieldExpiry()
	if at == 0 {
		return invalid("the expiry of a field is a time in ms from 1 to %d", MaxFieldExpiry)
	}
	c.addExpiry(memberKey(e[0]), at)
	return nil
}

func checkHash(c *call) error {
	first := uint64(0)
	for e := range c.tree.Ascend(c.members(), c.members()+c.counters[expiringFields]) {
		if !bytes.HasPrefix(e.Key, []byte(byExpiry)) {
			return fmt.Errorf("%.64q is counted as an expiry", e.Key)
		}
		at, key := splitExpiryKey(e.Key)
		if _, found := c.tree.Get(key); !found || c.expiryOf(key) != at {
			return fmt.Errorf("the field of the expiry %.64q is missing or has another", e.Key)
		}
		if first == 0 {
			first = at
		}
	}
	if first != c.counters[firstExpiry] {
		return fmt.Errorf("the first field expires at %d, and the head says %d", first, c.counters[firstExpiry])
	}
	return checkMembers(c)
}
