package fsm

import (
	"bytes"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// excessNamespaces lets a split count the keys and bytes of very many namespaces (R56). The first
// maxTalliedNamespaces namespaces are counted in memory while their keys are copied. The rest are counted in a second
// pass over the keys.
//
// The second pass counts one namespace at a time, and writes its counters to the child shards immediately. This meets
// the requirement that a child's records are written in key order. Counters sort after all user keys, and in the same
// order as their namespaces.
type excessNamespaces struct {
	// A split counts the size of each namespace while it copies keys, but has memory for only maxTalliedNamespaces
	// namespaces. "met" is the number of namespaces seen so far. "first" is the key prefix of the first namespace
	// that did not fit. A second pass over the keys starts there, and counts the rest.
	met   int
	first []byte
	// counting is set during a split's second pass over the keys.
	counting bool
	// current is the key prefix of the namespace that the split is reading. If a shard has very many namespaces, the
	// split counts some of them one at a time. "counters" then holds the current namespace's keys and bytes so far,
	// for each child shard.
	current  []byte
	counters [Children]keys.Counters
}

// A split can count the sizes of only maxTalliedNamespaces namespaces in memory. The method "meet" finds the first
// namespace beyond that limit, and saves it in e.first. A second pass over the keys later counts from there. Call the
// method with the namespace of each copied key.
func (e *excessNamespaces) meet(namespace []byte) {
	if e.first != nil || bytes.Equal(namespace, e.current) {
		return
	}
	e.current = bytes.Clone(namespace)
	e.met++
	if e.met > maxTalliedNamespaces {
		e.first = e.current
	}
}

func (e *excessNamespaces) has(namespace []byte) bool {
	return e.first != nil && bytes.Compare(namespace, e.first) >= 0
}

// The namespaces whose counters do not fit in memory are called excess, and are counted in a second pass. beginExcess
// starts that pass, by moving the iterator back to the first excess namespace.
func (c *Copy) beginExcess() {
	c.excess.counting = true
	c.Export.SeekGE(keys.AppendData(nil, c.excess.first))
}

// The namespaces whose counters do not fit in memory are called excess, and are counted in a second pass. countExcess
// counts one record in that pass. After the last user key, it ends the pass, and moves the iterator to where copying
// continues.
func (c *Copy) countExcess(key, value []byte) error {
	if !keys.Data.Has(key) {
		c.excess.counting = false
		c.Export.SeekGE(keyAfter(keys.CountCursor))
		return c.importExcess()
	}
	child, _ := c.Cut.childOf(key)
	counter, amount, err := contributionOf(key, value, c.cursor)
	if err != nil {
		return err
	}
	if amount == (keys.Amount{}) || c.To[child] == nil {
		c.Export.Next()
		return nil
	}
	if !bytes.Equal(counter.Namespace, c.excess.current) {
		if err := c.importExcess(); err != nil {
			return err
		}
		c.excess.current = bytes.Clone(counter.Namespace)
	}
	nodes, err := c.passKey(key, value)
	c.excess.counters[child].Add(counter.Database, amount.Plus(nodes))
	return err
}

// passKey moves the iterator c.Export past the given user key. If the key holds a large collection, passKey returns
// the total size of its B+tree nodes, and otherwise zero. The caller adds the result to the namespace's size.
func (c *Copy) passKey(key, value []byte) (keys.Amount, error) {
	record, err := keys.ParseRecord(value)
	if err != nil || !hadNodes(&record) {
		c.Export.Next()
		return keys.Amount{}, err
	}
	hash, _ := keys.HashOf(key)
	sumKey, next := keys.NodeSumKey(hash, record.Collection), keyAfter(key)
	sum, found, err := seeker{c.Export}.Get(sumKey[:])
	if err != nil {
		return keys.Amount{}, err
	}
	var amount keys.Amount
	if found {
		_, amount, err = contributionOf(sumKey[:], sum, c.cursor)
	}
	c.Export.SeekGE(next)
	return amount, err
}

// importExcess stores the key and byte counters of the namespace c.excess.current in each child of the split. It then
// zeroes the counters in memory, ready for the next namespace.
func (c *Copy) importExcess() error {
	for child := range c.excess.counters {
		counters := &c.excess.counters[child]
		if *counters == (keys.Counters{}) {
			continue
		}
		if err := c.To[child].Add(keys.CountersKey(c.excess.current), keys.AppendCounters(nil, counters)); err != nil {
			return err
		}
		*counters = keys.Counters{}
	}
	return nil
}

// seeker implements getter with an iterator. It is unfit for users' keys, because a seek of a missing key steps over
// all deleted keys behind it.
type seeker struct{ engine.Iterator }

func (s seeker) Get(key []byte) ([]byte, bool, error) {
	if !s.SeekGE(key) || !bytes.Equal(s.Key(), key) {
		return nil, false, s.Err()
	}
	return bytes.Clone(s.Value()), true, nil
}
