package fsm

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// Each shard counts the keys and bytes of every namespace. A split must divide these counters between the two child
// shards (R56).
//
// To do so, the split adds up the records that it copies to each child. Meanwhile the parent keeps accepting writes,
// and queues their counter changes (see Track). Each change is later applied to the child that owns the written key.
//
// The parent's counters may be incomplete, because a scan is still counting data that predates them. The children
// then continue that scan from the same key (keys.Cursor).

// During a split, a tally counts the keys and bytes that one child shard receives. It has one entry per namespace.
// The map key is the engine key under which that namespace's counters are stored.
type tally map[string]*keys.Counters

func (t *tally) of(key []byte) *keys.Counters {
	if *t == nil {
		*t = tally{}
	}
	c := (*t)[string(key)]
	if c == nil {
		c = &keys.Counters{}
		(*t)[string(key)] = c
	}
	return c
}

// contributionOf returns the namespace counter to which an engine record belongs, and the amount that the record
// adds.
//
// The shard may still be scanning its old data to build the counters. "cursor" is the position of that scan. The
// amount is zero for a user key beyond the cursor, because the scan will count it later.
func contributionOf(key, value []byte, cursor keys.Cursor) (keys.Counter, keys.Amount, error) {
	if node, inTree := keys.ParseTreeKey(key); inTree && node.IsNodeSum() {
		_, data, err := keys.ParseNode(value)
		if err != nil {
			return keys.Counter{}, keys.Amount{}, err
		}
		sum, err := keys.ParseNodeSum(data)
		return sum.Counter, keys.Amount{Bytes: sum.Bytes}, err
	}
	if !keys.Data.Has(key) {
		return keys.Counter{}, keys.Amount{}, nil
	}
	counter, counted := cursor.CounterOf(keys.UserKey(key))
	if !counted {
		return keys.Counter{}, keys.Amount{}, nil
	}
	record, err := keys.ParseRecord(value)
	if err != nil {
		return keys.Counter{}, keys.Amount{}, err
	}
	amount, err := keys.AmountOf(keys.UserKey(key), &record)
	return counter, amount, err
}

// Before the call, t holds changes to a child shard's counts of keys and bytes. addStored adds the counts that the
// child has stored so far. Afterwards, t holds the new totals.
func (t tally) addStored(child engine.View) error {
	for _, key := range slices.Sorted(maps.Keys(t)) {
		stored, err := readCounters(child, []byte(key))
		if err != nil {
			return err
		}
		t[key].AddAll(&stored)
	}
	return nil
}

func (t tally) put(b engine.Batch, child engine.Space) {
	for _, key := range slices.Sorted(maps.Keys(t)) {
		putCounters(b, child, []byte(key), t[key])
	}
}

// appendTo encodes a change of a namespace counter, so that a split can apply it to the right child later. The
// encoding is the written key's hash (u32), followed by a keys.Counters that holds only the difference.
func (c *counterChange) appendTo(b []byte) []byte {
	var added keys.Counters
	added[c.database] = c.amount
	return keys.AppendCounters(binary.LittleEndian.AppendUint32(b, uint32(c.hash)), &added)
}

// replayCount passes a change in a namespace's size from a splitting shard on to one of its children. "key"
// identifies the namespace's counters. "value" holds the hash of the written user key, followed by the encoded
// change. The hash selects the child. The result is false if "value" is malformed.
func replayCount(key, value []byte, cut Cut, tallies *[Children]tally) bool {
	if len(value) < 4 {
		return false
	}
	added, err := keys.ParseCounters(value[4:])
	child := cut.childOfHash(partition.Hash(binary.LittleEndian.Uint32(value)))
	tallies[child].of(key).AddAll(&added)
	return err == nil
}
