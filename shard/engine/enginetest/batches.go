package enginetest

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

func batchOrder(t *testing.T, s *store) {
	s.write(t, engine.Local, "a=1 b=1 c=1")
	s.write(t, engine.Local, "a=2 a=3 -b b=4 c=5 -c -d d=6 -e")
	s.has(t, engine.Local, "a=3 b=4 d=6")
}

func batchCounts(t *testing.T, s *store) {
	b := s.engine.NewBatch()
	defer b.Release()
	key, value := []byte("key"), []byte("value")
	b.Put(engine.Local, key, value)
	b.Delete(engine.Local, []byte("other"))
	equal(t, "writes", b.Len(), 2)
	equal(t, "bytes", b.Size(), len("key")+len("value")+len("other"))
	copy(key, "xxx")
	copy(value, "yyyyy")
	no(t, s.engine.Commit(b, false), "commit")
	s.has(t, engine.Local, "key=value")
}

func batchAgain(t *testing.T, s *store) {
	b := s.engine.NewBatch()
	defer b.Release()
	b.Put(engine.Local, []byte("dropped"), nil)
	b.Put(4711, []byte("dropped"), nil) // Space 4711 does not exist. Reset must forget this invalid write too.
	b.Reset()
	equal(t, "writes after a reset", b.Len()+b.Size(), 0)
	no(t, s.engine.Commit(b, false), "commit of an empty batch")
	no(t, s.engine.Commit(b, true), "synced commit of an empty batch")
	b.Put(engine.Local, []byte("a"), []byte("1"))
	no(t, s.engine.Commit(b, false), "commit")
	s.write(t, engine.Local, "a=2")
	no(t, s.engine.Commit(b, false), "the same batch once more")
	s.has(t, engine.Local, "a=1")
}

func droppedSpaceRefused(t *testing.T, s *store) {
	lives, dies := s.create(t), s.create(t)
	s.write(t, dies, "x=1")

	before, across := s.engine.NewBatch(), s.engine.NewBatch()
	for _, sp := range []engine.Space{engine.Local, lives, dies} {
		before.Put(sp, []byte("k"), []byte("before"))
	}
	s.drop(t, dies)
	for _, sp := range []engine.Space{dies, lives} {
		across.Put(sp, []byte("k"), []byte("after"))
	}
	for name, b := range map[string]engine.Batch{"filled before": before, "filled after": across} {
		if err := s.engine.Commit(b, true); !errors.Is(err, engine.ErrNoSpace) {
			t.Fatalf("batch %s the drop: %v, want ErrNoSpace", name, err)
		}
		b.Release()
	}
	s.has(t, lives, "")
	s.has(t, engine.Local, "")

	s.write(t, lives, "k=on")
	s.write(t, engine.Local, "k=on")
	s.reopen(t)
	s.has(t, lives, "k=on")
	s.has(t, engine.Local, "k=on")
}

func unknownSpaceRefused(t *testing.T, s *store) {
	b := s.engine.NewBatch()
	defer b.Release()
	b.Put(engine.Local, []byte("k"), nil)
	b.Delete(4711, []byte("k"))
	b.Put(engine.Local, []byte("l"), nil)
	if err := s.engine.Commit(b, false); !errors.Is(err, engine.ErrNoSpace) {
		t.Fatalf("commit: %v, want ErrNoSpace", err)
	}
	s.has(t, engine.Local, "")
	s.write(t, engine.Local, "k=on")
}

// commitAtomic checks that a batch becomes visible in all spaces at once. Each batch puts the same rising number into
// two spaces. A concurrent reader reads one space after the other, and the second number that it reads must never be
// lower than the first.
func commitAtomic(t *testing.T, s *store) {
	a, b := s.create(t), s.create(t)
	both := func(n int) error {
		w := s.engine.NewBatch()
		defer w.Release()
		w.Put(b, []byte("n"), fmt.Appendf(nil, "%06d", n))
		w.Put(engine.Local, []byte("n"), nil)
		w.Put(a, []byte("n"), fmt.Appendf(nil, "%06d", n))
		return s.engine.Commit(w, false)
	}
	no(t, both(0), "commit")
	va, vb := s.view(t, a), s.view(t, b)
	defer va.Release()
	defer vb.Release()

	var wg sync.WaitGroup
	wg.Go(func() {
		for n := range 2000 {
			if err := both(n); err != nil {
				t.Errorf("commit: %v", err)
				return
			}
		}
	})
	for first := ""; first < "001999" && !t.Failed(); {
		first = get(t, va, "n")
		if second := get(t, vb, "n"); second < first {
			t.Errorf("one half of batch %s is not visible: found %s", first, second)
		}
	}
	wg.Wait()
}

func commitSynced(t *testing.T, s *store) {
	b := s.engine.NewBatch()
	defer b.Release()
	b.Put(engine.Local, []byte("a"), []byte("1"))
	no(t, s.engine.Commit(b, true), "synced commit")
	s.has(t, engine.Local, "a=1")
	no(t, s.engine.Sync(), "sync")
	no(t, s.engine.Sync(), "second sync, with nothing to do")
}

func extremes(t *testing.T, s *store) {
	large := bytes.Repeat([]byte("large"), 1<<20)
	b := s.engine.NewBatch()
	b.Put(engine.Local, []byte{}, []byte("of the empty key"))
	b.Put(engine.Local, []byte("empty"), nil)
	b.Put(engine.Local, []byte{0}, []byte{0})
	b.Put(engine.Local, []byte{0xff, 0xff}, large)
	no(t, s.engine.Commit(b, false), "commit")
	b.Release()
	for range 2 {
		v := s.view(t, engine.Local)
		equal(t, "value of the empty key", get(t, v, ""), "of the empty key")
		equal(t, "empty value", get(t, v, "empty"), "")
		equal(t, "zero byte", get(t, v, "\x00"), "\x00")
		equal(t, "large value keeps", get(t, v, "\xff\xff") == string(large), true)
		v.Release()
		s.reopen(t)
	}
}
