package rocks

import (
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

// A value is cached only if no write to its key overlapped the read.
func TestReadRacingWithAWriteIsNotCached(t *testing.T) {
	for _, c := range []struct {
		name  string
		hot   bool
		story func(write, written, read, keep func())
	}{
		{"no write", true, func(_, _, read, keep func()) { read(); keep() }},
		{"a write begins after the read", false, func(write, written, read, keep func()) { read(); write(); keep(); written() }},
		{"a write is under way all the time", false, func(write, _, read, keep func()) { write(); read(); keep() }},
		{"a write comes and goes before the value is kept", false, func(write, written, read, keep func()) { read(); write(); written(); keep() }},
		{"a write ends after the read", false, func(write, written, read, keep func()) { write(); read(); written(); keep() }},
		{"a write follows", false, func(write, written, read, keep func()) { read(); keep(); write(); written() }},
		{"a write came before", true, func(write, written, read, keep func()) { write(); written(); read(); keep() }},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newHot(32 << 20)
			defer h.close()
			name, key := []byte("name"), []counted{7}
			var count uint64
			c.story(
				func() { h.beginWrite(key) }, func() { h.endWrite(key) },
				func() { _, _, count = h.lookup(nil, name, key[0]) },
				func() { h.insert(name, appendCounted(nil, count, []byte("value")), count) },
			)
			value, ok, _ := h.lookup([]byte("before"), name, key[0])
			if ok != c.hot || (ok && string(value[len("before")+countBytes:]) != "value") || (!ok && string(value) != "before") {
				t.Errorf("hot: %v, %q", ok, value)
			}
		})
	}
}

// One read caches any value that fits.
func TestValuesOfUpTo64KiBAreCached(t *testing.T) {
	e := opened(t, Config{Dir: t.TempDir()})
	defer closed(t, e)
	key, value := []byte("k"), make([]byte, 63<<10)
	b := e.NewBatch()
	b.Put(engine.Local, key, value)
	if err := e.Commit(b, false); err != nil {
		t.Fatal(err)
	}
	b.Release()
	v, err := e.View(engine.Local)
	if err != nil {
		t.Fatal(err)
	}
	defer v.Release()
	if err := v.GetMany([][]byte{key}, func(int, []byte, bool) {}); err != nil {
		t.Fatal(err)
	}
	if _, ok, _ := e.hot.lookup(nil, appendName(nil, engine.Local, key), e.hot.counter(engine.Local, key)); !ok {
		t.Errorf("a value of %d bytes is read again", len(value))
	}
}
