package fsm

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// A namespace may have keys in both children of a split, so its counters cannot simply be copied to one child (R56).
// Instead the copy adds up the records that each child gets. Each later change of a counter is stored with its hash
// in the track, the list of writes that are replayed to the children. The children inherit the parent's last
// keys.Cursor, which says how far the data is counted.

// tally holds additions to the counters of one child, by the engine key of each namespace.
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

// contributionOf returns what a record adds to the parent's counters, given how far the parent has counted.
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

// addStored adds to the tally the counters that are already stored in a child's space.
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

// appendTo encodes a counter change for replay in the children of a split. The encoding is the hash (u32), followed
// by a keys.Counters that holds only the added amount.
func (c *counterChange) appendTo(b []byte) []byte {
	var added keys.Counters
	added[c.database] = c.amount
	return keys.AppendCounters(binary.LittleEndian.AppendUint32(b, uint32(c.hash)), &added)
}

// replayCount adds a counter change that was recorded during a split to the tally of the child that owns its hash. It
// reports whether the value was well formed.
func replayCount(key, value []byte, cut Cut, tallies *[Children]tally) bool {
	if len(value) < 4 {
		return false
	}
	added, err := keys.ParseCounters(value[4:])
	child := cut.childOfHash(partition.Hash(binary.LittleEndian.Uint32(value)))
	tallies[child].of(key).AddAll(&added)
	return err == nil
}
