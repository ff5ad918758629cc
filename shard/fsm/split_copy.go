package fsm

import (
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// Children is the number of shards that replace a parent.
const Children = 2

// Cut is the point at which a split divides a shard's hash range. Hashes up to and including the Cut go to the first
// child shard, and higher ones to the second.
type Cut partition.Hash

// childOf returns which child of a split gets an engine key. The second result is false for a key that belongs to the
// shard as a whole, such as metadata.
func (c Cut) childOf(key []byte) (child int, hashed bool) {
	hash, hashed := keys.HashOf(key)
	return c.childOfHash(hash), hashed
}

func (c Cut) childOfHash(hash partition.Hash) int {
	if hash > partition.Hash(c) {
		return 1
	}
	return 0
}

// recipientsOf decides which child shards get a record during a split. The argument is the record's engine key.
//   - A user key's data, or a transaction's decision, goes to the child that owns its hash.
//   - The history of recent writes goes to both children, so that a watch on the parent can continue in each (S21).
//   - Other records go to neither.
func (c Cut) recipientsOf(key []byte) (recipients [Children]bool) {
	if keys.History.Has(key) {
		return [Children]bool{true, true}
	}
	child, hashed := c.childOf(key)
	recipients[child] = hashed
	return recipients
}

// CopySummary describes the records that one child of a split has received. Replicas that copy the parent at the same
// log index get equal summaries (S9).
type CopySummary struct {
	Records, Expiries uint64
	Sum               uint64 // the sum of the hashes of all records
}

// Copy copies a shard's data to its two children during a split (S8). Each record goes to the child that owns its
// key's hash, and the change history goes to both. Copy works in steps, so that the caller can pace and cancel it.
// Only one record is in memory at a time.
type Copy struct {
	Export engine.Iterator
	Cut    Cut
	// To holds the destinations of the copy: one importer for each child shard of the split. If an importer is nil,
	// nothing is copied for that child.
	To [Children]engine.Importer

	Summaries [Children]CopySummary
	// Keys counts the user keys that were read.
	Keys  uint64
	begun bool
	// The field "tallies" counts the keys and bytes that each child shard has received, per namespace.
	//
	// The parent may still be scanning its old data to build such counts. "cursor" is the position of that scan. Keys
	// beyond it are copied but not counted, because the children will continue the scan.
	cursor  keys.Cursor
	tallies [Children]tally
	excess  excessNamespaces
}

// Step copies records until it has read about "limit" bytes. It returns the bytes read, and whether the copy is
// complete.
func (c *Copy) Step(limit int) (bytes int, done bool, err error) {
	it := c.Export
	if !c.begun {
		c.begun = true
		if c.cursor, err = readCursor(seeker{it}); err != nil {
			return 0, false, err
		}
		it.First()
	}
	for it.Valid() && bytes < limit {
		key, value := it.Key(), it.Value()
		bytes += len(key) + len(value)
		if err := c.visit(key, value); err != nil {
			return bytes, false, err
		}
	}
	return bytes, !it.Valid(), it.Err()
}

// visit copies the iterator's current record to the children of the split, and advances the iterator.
//
// A shard with very many namespaces needs a second pass over its keys, to compute the size of each namespace. During
// that pass, visit counts the record instead of copying it.
func (c *Copy) visit(key, value []byte) error {
	switch {
	case c.excess.counting:
		return c.countExcess(key, value)
	case c.excess.first != nil && string(key) == string(keys.CountCursor):
		c.beginExcess()
		return nil
	}
	if err := c.add(key, value); err != nil {
		return err
	}
	c.Export.Next()
	return nil
}

func (c *Copy) add(key, value []byte) error {
	if keys.Data.Has(key) {
		c.Keys++
	}
	for child, inherits := range c.Cut.recipientsOf(key) {
		if !inherits || c.To[child] == nil {
			continue
		}
		c.Summaries[child].add(key, value)
		if err := c.addToTally(child, key, value); err != nil {
			return err
		}
		if err := c.To[child].Add(key, value); err != nil {
			return err
		}
	}
	return nil
}

func (c *Copy) addToTally(child int, key, value []byte) error {
	counter, amount, err := contributionOf(key, value, c.cursor)
	if err != nil || amount == (keys.Amount{}) {
		return err
	}
	if keys.Data.Has(key) {
		c.excess.meet(counter.Namespace)
	}
	if !c.excess.has(counter.Namespace) {
		c.tallies[child].of(keys.CountersKey(counter.Namespace)).Add(counter.Database, amount)
	}
	return nil
}

func (s *CopySummary) add(key, value []byte) {
	s.Records++
	s.Sum += hashRecord(key, value)
	if keys.Expiry.Has(key) {
		s.Expiries++
	}
}

// Complete finishes the copy for one child shard of a split. It writes the totals that were gathered while copying
// into the batch: the number of expiring keys, and the size of each namespace.
func (c *Copy) Complete(b engine.Batch, child int, space engine.Space) {
	putExpiryCount(b, space, c.Summaries[child].Expiries)
	c.tallies[child].put(b, space)
}
