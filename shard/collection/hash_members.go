package collection

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// Hashes and sets are stored in the same way, in a B+tree with one entry for each field or member (C3). The function
// nameKey builds the entry's key. The entry's value begins with an insertion number, a varint that grows with each
// element added. For a field, the field's value follows that number.
//
// The tree is ordered by a hash code of each name. That order is used for scan cursors and for picking random
// members. Replies are sorted by insertion number instead, because Redis lists a small collection in order of
// insertion, and many programs rely on that.

// nextInsertion is an index into header.counters. That counter numbers the fields or members in the order in which
// they are added.
const nextInsertion = 0

// maxOrderedDump is the most elements that a hash or set may have to be dumped in insertion order. A larger one loses
// that order when it is copied or backed up. By default, Redis keeps the order only up to 128 elements.
const maxOrderedDump = 1024

func memberKey(name []byte) []byte { return nameKey("", name) }

func memberName(e tree.Entry) []byte { return nameOf("", e.Key()) }

// insertionOf returns the insertion number of a field or member. The second result is the length of the number's
// encoding. The function never needs to read from storage.
func insertionOf(e tree.Entry) (insertion uint64, length int) { return binary.Uvarint(e.Prefix()) }

// insertMember adds a new field to a hash, or a new member to a set. The caller must have checked that it is not
// there yet.
func (c *call) insertMember(key, value []byte) {
	c.putMember(key, c.counters[nextInsertion], value)
	c.counters[nextInsertion]++
}

func (c *call) putMember(key []byte, insertion uint64, value []byte) {
	var digits [binary.MaxVarintLen64]byte
	c.tree.Put(key, slices.Concat(binary.AppendUvarint(digits[:0], insertion), value))
}

// members returns the number of fields in a hash, or of members in a set. They are the first entries of the
// collection's B+tree. Any further entries store expiry times.
func (c *call) members() uint64 { return c.tree.Len() - c.expiryEntries() }

func countMembers(c *call, _ *Op) error {
	c.reply.Count(c.members())
	return nil
}

func hasMember(c *call, op *Op) error {
	_, found := c.tree.Get(memberKey(op.Args[0]))
	c.reply.Bool(found)
	return nil
}

func removeMembers(c *call, op *Op) error {
	removed := uint64(0)
	for _, name := range op.Args {
		key := memberKey(name)
		c.clearExpiry(key)
		if c.tree.Delete(key) {
			removed++
		}
	}
	c.reply.Count(removed)
	return nil
}

func (c *call) dumpMembers(from uint64, add func(tree.Entry) bool) {
	size := c.members()
	entries := c.tree.Ascend(from, size)
	if size <= maxOrderedDump {
		all := slices.Collect(c.tree.Ascend(0, size))
		entries = func(yield func(tree.Entry) bool) {
			for _, p := range c.listingOrder(slices.Values(all))[min(from, size):] {
				if !yield(all[p.index]) {
					return
				}
			}
		}
	}
	for e := range entries {
		if !add(e) {
			return
		}
	}
}

func (c *call) loadMember(name, value []byte) error {
	if err := checkField(c.level, name, value); err != nil {
		return err
	}
	key := memberKey(name)
	if _, found := c.tree.Get(key); found {
		return invalid("a field or member occurs twice")
	}
	c.insertMember(key, value)
	return nil
}

func checkMembers(c *call) error {
	seen := map[uint64]bool{}
	for e := range c.tree.Ascend(0, c.members()) {
		name := memberName(e)
		insertion, length := insertionOf(e)
		switch {
		case !bytes.Equal(e.Key(), memberKey(name)):
			return fmt.Errorf("%.64q is stored under another hash", name)
		case length <= 0, insertion >= c.counters[nextInsertion], seen[insertion]:
			return fmt.Errorf("%.64q has no insertion number of its own", name)
		case c.typ == Set && e.Size() != length:
			return fmt.Errorf("the member %.64q has a value", name)
		}
		seen[insertion] = true
	}
	return nil
}
