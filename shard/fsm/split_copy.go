package fsm

import (
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// Children is the number of shards that replace a parent.
const Children = 2

// Cut is the point at which a split divides a shard: the last hash of the first child.
type Cut partition.Hash

// childOf returns which child of a split gets an engine key. The second result is false if the key belongs to no
// hash.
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

// recipientsOf returns which children of a split get an engine key, both during the copy and when later writes are
// replayed. A record with a hash goes to one child. A record of the history goes to both, unchanged, so that a
// watch's position in the parent is valid in each child (S21).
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

// Copy copies a parent shard's space to the importers of its children during a split (S8). It copies the records that
// belong to a hash, and the change history. It works in steps, so that the caller can pace and cancel the copy. Only
// one record is in memory at a time.
type Copy struct {
	Export engine.Iterator
	Cut    Cut
	// To holds the importer of each child. A child whose importer is nil is skipped.
	To [Children]engine.Importer

	Summaries [Children]CopySummary
	// Keys counts the user keys that were read.
	Keys  uint64
	begun bool
	// cursor says how far the parent has counted its records. The field tallies holds the counters of each child.
	cursor  keys.Cursor
	tallies [Children]tally
	excess  excessNamespaces
}

// Step copies records until it has read about as many bytes as the limit. It returns the bytes read, and whether the
// export is exhausted.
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

// visit handles the record at the iterator, and advances the iterator.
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

// Complete adds to the batch what the imported space of a child lacks: its count of expiries, and its counters.
func (c *Copy) Complete(b engine.Batch, child int, space engine.Space) {
	putExpiryCount(b, space, c.Summaries[child].Expiries)
	c.tallies[child].put(b, space)
}
