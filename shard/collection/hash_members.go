package collection

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/shard/collection/tree"
)

// Hashes and sets have the same layout (C3). The key of an entry is the nameKey of a field or member. The entry's
// value is an insertion number as a varint. In a hash, the field's value follows that number.
//
// The tree is ordered by the hash of each name, which serves scan cursors and the choice of random members. The
// insertion numbers reproduce the order in which Redis lists a small collection. Many programs rely on that order.

// nextInsertion is the index of the counter that holds the next insertion number.
const nextInsertion = 0

// maxOrderedDump is the number of elements up to which a dump keeps the order of insertion. Copies and backups are
// made from dumps. By default, Redis keeps that order up to 128 elements.
const maxOrderedDump = 1024

func memberKey(name []byte) []byte { return nameKey("", name) }

func memberName(e tree.Entry) []byte { return nameOf("", e.Key) }

// insertionOf returns the insertion number of an entry, and the length of its encoding. It reads no node.
func insertionOf(e tree.Entry) (insertion uint64, length int) { return binary.Uvarint(e.Prefix()) }

// insertMember adds a field or a member that does not exist.
func (c *call) insertMember(key, value []byte) {
	c.putMember(key, c.counters[nextInsertion], value)
	c.counters[nextInsertion]++
}

func (c *call) putMember(key []byte, insertion uint64, value []byte) {
	var digits [binary.MaxVarintLen64]byte
	c.tree.Put(key, slices.Concat(binary.AppendUvarint(digits[:0], insertion), value))
}

// members is the number of fields or members. They are the first entries of the tree.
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
	if err := cmp.Or(checkNames(name), checkValues(value)); err != nil {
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
		case !bytes.Equal(e.Key, memberKey(name)):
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
