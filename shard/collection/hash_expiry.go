package collection

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"github.com/miruvor/miruvor/shard/number"
)

// The expiry of a hash field is stored apart from the field, so fields without an expiry need no extra bytes. Each
// expiry takes two entries at the end of the hash's B+tree (C29):
//
//	key                                    value
//	byExpiry + expiry time + field's key   none
//	byField + field's key                  expiry time
//
// The op HReap removes expired fields. No other op checks for them, so the user of this package must first run HReap
// as a separate write.

// These are the ops on the expiry times of hash fields. All but HReap give the same reply as the corresponding Redis
// command.
const (
	HExpire     Code = 31 // Args: fields. Ints: time in ms. Flags: ExpireAt, and at most one of NX, XX, GT, LT
	HPersist    Code = 32 // Args: fields
	HPTTL       Code = 33 // Args: fields
	HPExpiresAt Code = 34 // Args: fields
	HReap       Code = 35 // removes a batch of expired fields, and replies 1 if more expired fields remain
)

// The flags of HExpire.
const (
	ExpireAt = 1 << iota // the expiry is a Unix time, not a duration
	ExpireNX
	ExpireXX
	ExpireGT
	ExpireLT
)

// MaxFieldExpiry is the latest expiry time that Redis allows for a field, in ms since 1970.
const MaxFieldExpiry = 1<<46 - 1

const (
	// byExpiry and byField are prefixes of keys in a Redis hash's B+tree. The entries under them hold the fields'
	// expiry times, and must sort after all fields. Seven 0xff bytes ensure that order, because the seventh byte of a
	// field's key always ends in four zero bits.
	byExpiry    = "\xff\xff\xff\xff\xff\xff\xff\x00"
	byField     = "\xff\xff\xff\xff\xff\xff\xff\x01"
	expiryBytes = 8
	// reapWork limits roughly how many bytes one HReap op reads while it removes expired fields (see Tree.Work). The
	// limit is enough for about a thousand fields of a large hash.
	reapWork = 4 << 20
)

// A collection's header has an array of counters. For a hash, counters[expiringFields] is the number of fields with
// an expiry, and counters[firstExpiry] is the earliest expiry time.
const (
	expiringFields = nextInsertion + 1 + iota
	firstExpiry
)

// NoSuchField is the reply of HEXPIRE, HPTTL and related ops for a hash field that does not exist.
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
func FirstFieldExpiry(body []byte) uint64 { return counterOf(body, firstExpiry) }

// ExpiresFields reports whether an encoded op uses the expiry times of hash fields. For such an op, the feature level
// must be at least past.FieldExpiry.
func ExpiresFields(encoded []byte) bool {
	if code := CodeOf(encoded); code != Load {
		return code >= HExpire && code <= HReap
	}
	op, _ := ParseOp(encoded) // The error can be ignored, because a malformed op is refused when it runs.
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

// expiryEntries returns how many entries of a hash's B+tree store expiry times. There are two for each field with an
// expiry, and they sort after all fields.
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
		c.counters[firstExpiry], _ = splitExpiryKey(c.tree.At(c.members()).KeyPrefix())
	}
	return true
}

// replyPerField replies with an array that has one number for each field in op.Args. The callback supplies the number
// for an existing field. A missing field gets NoSuchField.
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
			// The expiry time may have passed, if a router runs the op on a copy of the hash that it read earlier.
			// The field still exists in that copy, so report at least 1 ms.
			return max(at-int64(c.now), 1)
		default:
			return at
		}
	})
}

func hashReap(c *call, _ *Op) error {
	due := func() bool { return c.expiryEntries() > 0 && c.counters[firstExpiry] <= c.now }
	if afterExpired, _ := c.tree.Rank(expiryKey(c.now+1, nil)); afterExpired == 2*c.members() {
		// Every field has expired, so clear the whole tree without reading the fields. The condition above works
		// because the tree holds n fields, followed by their expiry times in ascending order. If the times that have
		// passed end at position 2n, all n have passed.
		c.tree.Remove(0, c.tree.Len())
		c.header = header{}
	}
	for first := true; due() && (first || c.tree.Work() < reapWork); first = false {
		_, key := splitExpiryKey(c.tree.At(c.members()).Key())
		c.clearExpiry(key)
		c.tree.Delete(key)
	}
	c.reply.Bool(due())
	return nil
}

// withExpiry takes a dumped hash field, and appends the field's expiry time if it has one.
func (c *call) withExpiry(e Element, key []byte) Element {
	if at := c.expiryOf(key); at != 0 {
		return append(e, strconv.AppendUint(nil, at, 10))
	}
	return e
}

// FieldExpiry returns when a dumped hash field expires. Such an Element consists of a name, a value and optionally an
// expiry time. The result is zero if that time is missing or invalid.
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

// loadExpiry sets the expiry of a field that is being restored or imported. If that time has already passed, the
// field is removed only after the whole hash is loaded.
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
		if !bytes.HasPrefix(e.Key(), []byte(byExpiry)) {
			return fmt.Errorf("%.64q is counted as an expiry", e.Key())
		}
		at, key := splitExpiryKey(e.Key())
		if _, found := c.tree.Get(key); !found || c.expiryOf(key) != at {
			return fmt.Errorf("the field of the expiry %.64q is missing or has another", e.Key())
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
