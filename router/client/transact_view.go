package client

import (
	"fmt"
	"slices"
	"sort"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// view is what one attempt at a transaction has read and written. The commit compares all of it that was read.
//
// The reads are made at different times, so they can contradict each other. A [Tx] lets no contradiction into its
// view. Therefore each scanned range has exactly those of the view's keys that were read with a version, and a commit
// that finds these records there proves every read right.
type view struct {
	keys    []*txKey   // sorted
	scanned []keyRange // sorted; no two overlap or touch
}

// txKey is a key that a transaction has read or written.
type txKey struct {
	key     string
	read    bool
	version uint64 // as read; zero if the key was absent
	written bool
	// answer is the last own put or delete, or else the result of a get. It is nil for a key that only a scan has seen,
	// because a transaction may scan more values than it should keep. An Answer is never modified.
	answer *Answer
	// deltas are the own increments that follow the answer, or without one the stored record.
	deltas []int64
}

// isRemoved reports whether the last own write of a written key is a delete.
func (k *txKey) isRemoved() bool { return len(k.deltas) == 0 && !k.answer.Found }

func (v *view) search(key string) int {
	return sort.Search(len(v.keys), func(i int) bool { return v.keys[i].key >= key })
}

// find returns nil if the view does not have the key.
func (v *view) find(key string) *txKey {
	if i := v.search(key); i < len(v.keys) && v.keys[i].key == key {
		return v.keys[i]
	}
	return nil
}

func (v *view) add(key string) *txKey {
	k := &txKey{key: key}
	v.keys = slices.Insert(v.keys, v.search(key), k)
	return k
}

// within returns the keys in a range. The result is valid until the next call of add.
func (v *view) within(b keyRange) []*txKey {
	switch {
	case b.isEmpty():
		return nil
	case b.end == "":
		return v.keys[v.search(b.start):]
	}
	return v.keys[v.search(b.start):v.search(b.end)]
}

// rangeOf returns the scanned range that contains the key.
func (v *view) rangeOf(key string) (_ keyRange, scanned bool) {
	i := sort.Search(len(v.scanned), func(i int) bool { return v.scanned[i].endsAfter(key) })
	if i < len(v.scanned) && v.scanned[i].contains(key) {
		return v.scanned[i], true
	}
	return keyRange{}, false
}

// versionOf returns the version with which the key was read. It is zero if a get or a scan has found the key absent.
func (v *view) versionOf(key string) (version uint64, known bool) {
	if k := v.find(key); k != nil && k.read {
		return k.version, true
	}
	_, known = v.rangeOf(key)
	return 0, known
}

func (v *view) addRange(b keyRange) {
	if b.isEmpty() {
		return
	}
	first := sort.Search(len(v.scanned), func(i int) bool { return v.scanned[i].end == "" || v.scanned[i].end >= b.start })
	last := first
	for last < len(v.scanned) && (b.end == "" || v.scanned[last].start <= b.end) {
		b = b.join(v.scanned[last])
		last++
	}
	v.scanned = slices.Replace(v.scanned, first, last, b)
}

// comparisons returns the conditions under which all that was read is unchanged.
func (v *view) comparisons() (all []Comparison) {
	for _, b := range v.scanned {
		var records []*kvpb.KeyVersion
		for _, k := range v.within(b) {
			if k.version != 0 {
				records = append(records, &kvpb.KeyVersion{Key: []byte(k.key), Version: k.version})
			}
		}
		all = append(all, b.holds(records))
	}
	for _, k := range v.keys {
		if _, scanned := v.rangeOf(k.key); scanned || !k.read {
			continue
		}
		unchanged := IfAbsent()
		if k.version != 0 {
			unchanged = IfVersion(k.version)
		}
		all = append(all, Compare([]byte(k.key), unchanged))
	}
	return all
}

// rewritten returns, sorted, the keys that were both read and written. The start of a scanned range stands for all
// keys in it, because writers of different keys conflict there too.
func (v *view) rewritten() (keys []string) {
	for _, k := range v.keys {
		b, scanned := v.rangeOf(k.key)
		switch {
		case k.written && scanned:
			keys = append(keys, b.start)
		case k.written && k.read:
			keys = append(keys, k.key)
		}
	}
	return slices.Compact(keys)
}

// difference returns a key that the two views have read with different versions.
func (v *view) difference(other *view) (key string, found bool) {
	for _, k := range slices.Concat(v.keys, other.keys) {
		here, knownHere := v.versionOf(k.key)
		there, knownThere := other.versionOf(k.key)
		if knownHere && knownThere && here != there {
			return k.key, true
		}
	}
	return "", false
}

// describe names the scanned range that contains the key, or else the key itself.
func (v *view) describe(key string) (text string, isRange bool) {
	if b, scanned := v.rangeOf(key); scanned {
		return b.String(), true
	}
	return fmt.Sprintf("the key %.64q", key), false
}
