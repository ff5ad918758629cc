package fsm

import (
	"bytes"

	"github.com/miruvor/miruvor/shard/keys"
)

// A split counts the keys and bytes of each namespace while it copies them to the children (R56). It has memory for
// only maxTalliedNamespaces namespaces. excessNamespaces counts the remaining namespaces in a second pass.
//
// The children's records must be written in key order, and the counters sort after the user keys. So when the
// counters are due to be written, the copy rereads the keys of the remaining namespaces. It counts one namespace at a
// time, and writes the result immediately. This works because the keys of a namespace are adjacent, and namespaces
// sort in the same order as their counters.
type excessNamespaces struct {
	// A split counts the size of each namespace while it copies keys, but has memory for only maxTalliedNamespaces
	// namespaces. "met" is the number of namespaces seen so far. "first" is the key prefix of the first namespace
	// that did not fit. A second pass over the keys starts there, and counts the rest.
	met   int
	first []byte
	// counting is set during a split's second pass over the keys. That pass handles the namespaces whose key and byte
	// counters did not fit in memory during the first pass.
	counting bool
	// current is the key prefix of the namespace that the split is reading. If that namespace is being counted in a
	// second pass, "counters" holds its running totals for each child shard.
	current  []byte
	counters [Children]keys.Counters
}

// A split counts the size of each namespace while it copies keys, but has memory for only maxTalliedNamespaces
// namespaces. meet is called with the namespace of each copied key, and notes the first namespace that does not fit.
// A second pass over the keys later starts there, and counts the rest.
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

// A split counts the size of each namespace while it copies keys. The namespaces whose counters do not fit in memory
// are called excess, and are counted in a second pass. beginExcess starts that pass, by moving the iterator back to
// the first excess namespace.
func (c *Copy) beginExcess() {
	c.excess.counting = true
	c.Export.SeekGE(keys.AppendData(nil, c.excess.first))
}

// A split counts the size of each namespace while it copies keys. The namespaces whose counters do not fit in memory
// are called excess, and are counted in a second pass. countExcess counts one record in that pass. After the last
// user key, it ends the pass, and moves the iterator to where copying continues.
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

// passKey moves the iterator c.Export past the given user key. A large collection keeps its elements in separate
// B+tree nodes, which count towards the size of its namespace. For such a key, passKey also returns the total size of
// those nodes.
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
