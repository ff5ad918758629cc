package keys

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// These limits bound what a [Filter] adds to each request for a page, and to the memory of a store while it waits.
const (
	maxFilterPrefixes = 128
	// maxFilterPrefixBytes is longer than the prefix of any namespace and database.
	maxFilterPrefixBytes = 128
)

// Filter selects the changes that a router wants in a [Page] (F29). A nil Filter selects all keys, and the zero value
// none. It is immutable.
type Filter struct {
	// Prefixes ascend, and none is empty or begins with another.
	Prefixes [][]byte
	// Root also selects every key outside the namespaces, which no prefix can express.
	Root bool
}

// NewFilter returns a filter that selects at least the given keys. It selects more if the prefixes are too long or too
// many. It reorders the slice, and keeps it.
func NewFilter(prefixes [][]byte, root bool) *Filter {
	if root {
		prefixes = slices.DeleteFunc(prefixes, keyspace.OnlyInRoot)
	}
	slices.SortFunc(prefixes, bytes.Compare)
	distinct := prefixes[:0]
	for _, prefix := range prefixes {
		if len(prefix) == 0 {
			return nil
		}
		if len(distinct) == 0 || !bytes.HasPrefix(prefix, distinct[len(distinct)-1]) {
			distinct = append(distinct, prefix[:min(len(prefix), maxFilterPrefixBytes)])
		}
	}
	if len(distinct) <= maxFilterPrefixes {
		return &Filter{Prefixes: distinct, Root: root}
	}
	length := mergeLength(distinct)
	if length == 0 {
		// Few bytes can begin a namespace's key, so this happens only once.
		return NewFilter(distinct, true)
	}
	return &Filter{Prefixes: merge(distinct, length), Root: root}
}

// mergeLength returns the greatest length with which [merge] leaves at most maxFilterPrefixes of the prefixes.
func mergeLength(prefixes [][]byte) int {
	shared := make([]int, len(prefixes)-1)
	for i := range shared {
		shared[i] = len(CommonPrefix(prefixes[i], prefixes[i+1]))
	}
	slices.Sort(shared)
	return shared[maxFilterPrefixes-1]
}

// merge replaces each run of prefixes that agree in at least "length" bytes by their common prefix.
func merge(prefixes [][]byte, length int) [][]byte {
	merged := [][]byte{prefixes[0]}
	for _, prefix := range prefixes[1:] {
		last := &merged[len(merged)-1]
		if common := CommonPrefix(*last, prefix); len(common) >= length {
			*last = common
		} else {
			merged = append(merged, prefix)
		}
	}
	return merged
}

// CommonPrefix returns the bytes with which both keys begin.
func CommonPrefix(a, b []byte) []byte {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:n]
}

// Valid reports whether a filter from the network has the form that NewFilter gives it.
func (f *Filter) Valid() bool {
	for i, prefix := range f.Prefixes {
		if len(prefix) == 0 || len(prefix) > maxFilterPrefixBytes {
			return false
		}
		if i > 0 && (bytes.Compare(f.Prefixes[i-1], prefix) > 0 || bytes.HasPrefix(prefix, f.Prefixes[i-1])) {
			return false
		}
	}
	return len(f.Prefixes) <= maxFilterPrefixes
}

// Selects reports whether a page has the changes of the key.
func (f *Filter) Selects(key []byte) bool {
	return f == nil || (f.Root && !keyspace.InNamespace(key)) || f.hasPrefixOf(key)
}

// Covers reports whether f selects every key that the other filter selects.
func (f *Filter) Covers(other *Filter) bool {
	if f == nil || other == nil {
		return f == nil
	}
	for _, prefix := range other.Prefixes {
		if (!f.Root || !keyspace.OnlyInRoot(prefix)) && !f.hasPrefixOf(prefix) {
			return false
		}
	}
	return f.Root || !other.Root
}

// Union returns a filter that covers both.
func (f *Filter) Union(other *Filter) *Filter {
	switch {
	case f.Covers(other):
		return f
	case other.Covers(f):
		return other
	}
	return NewFilter(slices.Concat(f.Prefixes, other.Prefixes), f.Root || other.Root)
}

func (f *Filter) hasPrefixOf(key []byte) bool {
	at, found := slices.BinarySearchFunc(f.Prefixes, key, bytes.Compare)
	return found || (at > 0 && bytes.HasPrefix(key, f.Prefixes[at-1]))
}
