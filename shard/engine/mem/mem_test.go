package mem_test

import (
	"errors"
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/enginetest"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

const maxSpaces = 12

// store opens one memory again and again.
type store struct{ engine *mem.Engine }

func (s *store) MaxSpaces() int { return maxSpaces }

func (s *store) Open() (engine.Engine, error) {
	if s.engine == nil {
		s.engine = mem.New(mem.Options{MaxSpaces: maxSpaces})
	} else {
		s.engine = s.engine.Reopen()
	}
	return s.engine, nil
}

func TestContract(t *testing.T) {
	enginetest.Run(t, func(*testing.T) enginetest.Opener { return &store{} })
}

func BenchmarkEngine(b *testing.B) {
	enginetest.Bench(b, func(*testing.B) enginetest.Opener { return &store{} })
}

// A process crash loses nothing. A machine crash loses the unsynced batches that the caller
// chose.
func TestCrashesPreserveDurableWrites(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		e := mem.New(mem.Options{})
		script := enginetest.Script{Seed: rapid.Uint64().Draw(t, "seed")}
		for range 3 {
			script.Spaces = append(script.Spaces, create(t, e))
		}
		committed, synced := 0, 0
		check := func(want int) {
			n, err := script.Survived(e)
			if err != nil || n != want {
				t.Fatalf("%d batches survived, want %d: %v", n, want, err)
			}
		}
		commit := func(t *rapid.T, sync bool) {
			b := e.NewBatch()
			defer b.Release()
			committed++
			script.Fill(b, committed)
			if err := e.Commit(b, sync); err != nil {
				t.Fatalf("commit: %v", err)
			}
			if sync {
				synced = committed
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"commit":        func(t *rapid.T) { commit(t, false) },
			"commit more":   func(t *rapid.T) { commit(t, false) },
			"commit synced": func(t *rapid.T) { commit(t, true) },
			"sync": func(t *rapid.T) {
				if err := e.Sync(); err != nil {
					t.Fatalf("sync: %v", err)
				}
				synced = committed
			},
			"process crash": func(*rapid.T) {
				e = e.ProcessCrash()
				check(committed)
			},
			"machine crash": func(t *rapid.T) {
				keep := rapid.IntRange(0, e.Unsynced()).Draw(t, "keep")
				e = e.MachineCrash(keep)
				committed = synced + keep
				synced = committed
				check(committed)
			},
			"": func(t *rapid.T) {
				if got := e.Unsynced(); got != committed-synced {
					t.Fatalf("%d unsynced, want %d", got, committed-synced)
				}
			},
		})
		check(committed)
	})
}

func TestSpacesSurviveAMachineCrash(t *testing.T) {
	e := mem.New(mem.Options{})
	kept, dropped := create(t, e), create(t, e)
	put(t, e, kept, "k")
	put(t, e, dropped, "k")
	if err := e.DropSpace(dropped); err != nil {
		t.Fatal(err)
	}
	e = e.MachineCrash(0)
	if _, err := e.View(dropped); !errors.Is(err, engine.ErrNoSpace) {
		t.Fatalf("the dropped space is back: %v", err)
	}
	if has(t, e, kept, "k") {
		t.Fatal("an unsynced key survived")
	}
	if s := create(t, e); s <= dropped {
		t.Fatalf("serial %d was given again", s)
	}
}

func TestACrashedEngineIsClosed(t *testing.T) {
	old := mem.New(mem.Options{})
	put(t, old, engine.Local, "k")
	v, err := old.View(engine.Local)
	if err != nil {
		t.Fatal(err)
	}
	it, err := v.Iterate(nil, nil)
	if err != nil || !it.First() {
		t.Fatal("no iterator to begin with", err)
	}
	fresh := old.ProcessCrash()

	if _, _, err := v.Get([]byte("k")); !errors.Is(err, engine.ErrClosed) {
		t.Errorf("get: %v, want ErrClosed", err)
	}
	if it.Next() || !errors.Is(it.Err(), engine.ErrClosed) {
		t.Errorf("next: %v, want ErrClosed", it.Err())
	}
	b := old.NewBatch()
	b.Put(engine.Local, []byte("ghost"), nil)
	if err := old.Commit(b, true); !errors.Is(err, engine.ErrClosed) {
		t.Errorf("commit: %v, want ErrClosed", err)
	}
	it.Close()
	v.Release()
	b.Release()
	if !has(t, fresh, engine.Local, "k") || has(t, fresh, engine.Local, "ghost") {
		t.Error("the new life does not hold what the old one committed")
	}
	if err := fresh.Close(); err != nil {
		t.Errorf("holds of the old life bind the new one: %v", err)
	}
}

func TestWritesFailAfterAFault(t *testing.T) {
	broken := errors.New("disk on fire")
	for _, applied := range []bool{false, true} {
		e := mem.New(mem.Options{})
		put(t, e, engine.Local, "before")
		e.Inject(func(o mem.Operation) mem.Fault {
			if o != mem.Commit {
				return mem.Fault{}
			}
			return mem.Fault{Err: broken, Applied: applied}
		})
		if err := e.Sync(); err != nil {
			t.Fatalf("a fault of commits struck a sync: %v", err)
		}
		for _, key := range []string{"struck", "later"} {
			if err := try(e, engine.Local, key); !errors.Is(err, broken) {
				t.Fatalf("commit: %v, want %v", err, broken)
			}
		}
		if !has(t, e, engine.Local, "before") || has(t, e, engine.Local, "struck") != applied {
			t.Fatalf("the struck commit shows: %v, want %v", !applied, applied)
		}
		if has(t, e, engine.Local, "later") {
			t.Fatal("written to after a fault")
		}
		put(t, e.ProcessCrash(), engine.Local, "the next life writes again")
	}
}

func TestOldestUnsyncedBatchesAreWrittenBack(t *testing.T) {
	e := mem.New(mem.Options{MaxUnsynced: 2})
	for _, key := range []string{"a", "b", "c"} {
		put(t, e, engine.Local, key)
	}
	if n := e.Unsynced(); n != 2 {
		t.Fatalf("%d unsynced batches, want 2", n)
	}
	e = e.MachineCrash(0)
	if !has(t, e, engine.Local, "a") || has(t, e, engine.Local, "b") {
		t.Fatal("want exactly the oldest batch back")
	}
}

func TestExpiredBuffersAreOverwritten(t *testing.T) {
	e := mem.New(mem.Options{})
	put(t, e, engine.Local, "a")
	put(t, e, engine.Local, "b")
	v, err := e.View(engine.Local)
	if err != nil {
		t.Fatal(err)
	}
	it, err := v.Iterate(nil, nil)
	if err != nil || !it.First() {
		t.Fatal("no iterator to begin with", err)
	}
	kept := it.Key()
	it.Next()
	if string(kept) == "a" {
		t.Error("a key that was kept beyond the move still reads well")
	}
	it.Close()
	v.Release()
	defer func() {
		if recover() == nil {
			t.Error("a released view was read")
		}
	}()
	_, _, _ = v.Get([]byte("a"))
}

// BenchmarkLife is a short life of a simulated store: what a seed costs.
func BenchmarkLife(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		e := mem.New(mem.Options{})
		script := enginetest.Script{Seed: rand.Uint64()}
		for n := range 100 {
			w := e.NewBatch()
			script.Fill(w, n+1)
			if err := e.Commit(w, n%10 == 0); err != nil {
				b.Fatal(err)
			}
			w.Release()
		}
		e.MachineCrash(e.Unsynced() / 2)
	}
}

type fataler interface {
	Helper()
	Fatalf(string, ...any)
}

func create(t fataler, e *mem.Engine) engine.Space {
	t.Helper()
	s, err := e.CreateSpace()
	if err != nil {
		t.Fatalf("create: %v", err)
	}
	return s
}

func try(e *mem.Engine, s engine.Space, key string) error {
	b := e.NewBatch()
	defer b.Release()
	b.Put(s, []byte(key), []byte("value"))
	return e.Commit(b, false)
}

func put(t fataler, e *mem.Engine, s engine.Space, key string) {
	t.Helper()
	if err := try(e, s, key); err != nil {
		t.Fatalf("put %s: %v", key, err)
	}
}

func has(t fataler, e *mem.Engine, s engine.Space, key string) bool {
	t.Helper()
	v, err := e.View(s)
	if err != nil {
		t.Fatalf("view: %v", err)
	}
	defer v.Release()
	_, ok, err := v.Get([]byte(key))
	if err != nil {
		t.Fatalf("get: %v", err)
	}
	return ok
}
