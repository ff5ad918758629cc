package fsm

import (
	"bytes"

	"github.com/miruvor/miruvor/shard/keys"
)

// excessNamespaces handles the namespaces beyond maxTalliedNamespaces, whose counters a Copy does not hold in memory
// (R56).
//
// When the copy reaches the engine keys of the counters, it makes a second pass over the user keys of these
// namespaces. It counts one namespace at a time, and imports the counters before it goes on. This works because the
// keys of a namespace are adjacent, and namespaces sort in the same order as their counters.
type excessNamespaces struct {
	// met counts the namespaces that the first pass has found. The field first is the prefix of the first namespace
	// beyond maxTalliedNamespaces.
	met   int
	first []byte
	// counting is set during the second pass.
	counting bool
	// current is the prefix of the namespace whose keys are being read. During the second pass, the field counters
	// holds that namespace's totals for each child.
	current  []byte
	counters [Children]keys.Counters
}

// meet notes the namespace of a user key in the first pass.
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

// beginExcess starts the copy's second pass, which counts the namespaces beyond maxTalliedNamespaces.
func (c *Copy) beginExcess() {
	c.excess.counting = true
	c.Export.SeekGE(keys.AppendData(nil, c.excess.first))
}

// countExcess counts one record in the copy's second pass (see excessNamespaces). After the last user key, it resumes
// the first pass.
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

// passKey moves the iterator past a counted user key. If the key holds a collection with tree nodes, passKey returns
// their size from the collection's keys.NodeSum.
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

// importExcess gives each child its counters of the current namespace.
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
