package enginetest

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

const benchKeys = 100_000

// Bench benchmarks an engine's commits, gets and iterators. It uses random access to 100,000 keys in one space, with
// 16-byte keys and 100-byte values.
func Bench(b *testing.B, empty func(b *testing.B) Opener) {
	s := &store{opener: empty(b)}
	s.open(b)
	b.Cleanup(func() { s.close(b) })
	h := &bencher{store: s, space: s.create(b), value: make([]byte, 100)}
	h.load(b)
	for _, writes := range []int{1, 16, 64} {
		b.Run(fmt.Sprintf("commit/writes=%d", writes), func(b *testing.B) { h.commit(b, writes, false) })
	}
	b.Run("commit/writes=64/sync", func(b *testing.B) { h.commit(b, 64, true) })
	b.Run("get", h.get)
	b.Run("get/missing", h.getMissing)
	b.Run("getmany/keys=16", h.getMany)
	b.Run("iterate/keys=1000", h.iterate)
}

type bencher struct {
	store *store
	space engine.Space
	value []byte
}

func benchKey(to []byte, n int) []byte { return fmt.Appendf(to[:0], "key-%012d", n) }

func (h *bencher) load(b *testing.B) {
	w := h.store.engine.NewBatch()
	defer w.Release()
	var key []byte
	for n := range benchKeys {
		key = benchKey(key, n)
		w.Put(h.space, key, h.value)
		if w.Len() == 1000 {
			no(b, h.store.engine.Commit(w, false), "load")
			w.Reset()
		}
	}
}

func (h *bencher) commit(b *testing.B, writes int, sync bool) {
	w := h.store.engine.NewBatch()
	defer w.Release()
	var key []byte
	b.ReportAllocs()
	for b.Loop() {
		w.Reset()
		for range writes {
			key = benchKey(key, rand.IntN(benchKeys))
			w.Put(h.space, key, h.value)
		}
		no(b, h.store.engine.Commit(w, sync), "commit")
	}
}

func (h *bencher) get(b *testing.B) {
	v := h.store.view(b, h.space)
	defer v.Release()
	var key []byte
	b.ReportAllocs()
	for b.Loop() {
		key = benchKey(key, rand.IntN(benchKeys))
		if _, ok, err := v.Get(key); !ok {
			b.Fatalf("get %s: missing, %v", key, err)
		}
	}
}

func (h *bencher) getMissing(b *testing.B) {
	v := h.store.view(b, h.space)
	defer v.Release()
	var key []byte
	for b.Loop() {
		key = append(benchKey(key, rand.IntN(benchKeys)), 'x')
		if _, ok, err := v.Get(key); ok || err != nil {
			b.Fatalf("get %s: %v, %v", key, ok, err)
		}
	}
}

func (h *bencher) getMany(b *testing.B) {
	v := h.store.view(b, h.space)
	defer v.Release()
	keys := make([][]byte, 16)
	b.ReportAllocs()
	for b.Loop() {
		for i := range keys {
			keys[i] = benchKey(keys[i], rand.IntN(benchKeys))
		}
		no(b, v.GetMany(keys, func(int, []byte, bool) {}), "get many")
	}
}

func (h *bencher) iterate(b *testing.B) {
	v := h.store.view(b, h.space)
	defer v.Release()
	var key []byte
	b.ReportAllocs()
	for b.Loop() {
		key = benchKey(key, rand.IntN(benchKeys-1000))
		it, err := v.Iterate(key, nil)
		no(b, err, "iterate")
		n, bytes := 0, 0
		for ok := it.First(); ok && n < 1000; ok = it.Next() {
			n, bytes = n+1, bytes+len(it.Key())+len(it.Value())
		}
		it.Close()
	}
}
