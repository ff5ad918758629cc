package etcd

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestMergedDeletionsCoverTheKeysOfTheirSpans(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var keys [][]byte
	for c := range byte(8) {
		keys = append(keys, []byte{'a' + c}, []byte{'a' + c, 0})
	}
	for range 2000 {
		var w writeSet
		spans := make([]Span, random.IntN(6))
		for i := range spans {
			spans[i].Key = keys[random.IntN(len(keys))]
			if random.IntN(2) == 0 {
				spans[i].End = keys[random.IntN(len(keys))]
			}
			w.addDelete(spans[i])
		}
		for _, key := range keys {
			if deleted := slices.ContainsFunc(spans, func(s Span) bool { return s.Contains(key) }); w.addPut(key) == deleted {
				t.Fatalf("%q in %q, merged to %q: want %v", key, spans, w.deletes, deleted)
			}
		}
	}
}
