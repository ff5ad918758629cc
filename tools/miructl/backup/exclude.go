package backup

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Excluded has the sorted names of the namespaces whose keys a backup leaves out.
//
// Keys are left out by prefix. A namespace has one of two prefixes, depending on whether it is spread over all
// shards. The backup skips both, so it need not ask the placement driver which one applies.
type Excluded []string

// With returns a sorted copy that also contains the given name.
func (e Excluded) With(name string) Excluded {
	return slices.Compact(slices.Sorted(slices.Values(append(slices.Clone(e), name))))
}

// check verifies that each name from a manifest is a valid name of a namespace.
func (e Excluded) check() error {
	for _, name := range e {
		if err := keyspace.CheckName(name); err != nil {
			return err
		}
	}
	return nil
}

func (e Excluded) has(key []byte) bool {
	if len(e) == 0 {
		return false
	}
	n, _, _ := keyspace.NamespaceOf(key)
	return slices.Contains(e, n.Name)
}

// otherRanges returns the key ranges outside the excluded namespaces, in key order.
func (e Excluded) otherRanges() []keyspace.Range {
	var prefixes [][]byte
	for _, name := range e {
		prefixes = append(prefixes, keyspace.Namespace{Name: name}.Prefix(), keyspace.Namespace{Name: name, Spread: true}.Prefix())
	}
	slices.SortFunc(prefixes, bytes.Compare)
	ranges := make([]keyspace.Range, len(prefixes)+1)
	for i, prefix := range prefixes {
		ranges[i].End = prefix
		ranges[i+1].Start = kvpb.PrefixEnd(prefix)
	}
	return ranges
}
