package enginetest

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

const rounds = 200 // the number of iterations of each goroutine

// concurrency runs writers, readers and a goroutine that creates and drops spaces, all at once.
func concurrency(t *testing.T, s *store) {
	c := &crowd{t: t, store: s, shared: s.create(t)}
	jobs := []func(){
		func() { c.write(c.shared, "a") },
		func() { c.write(c.shared, "b") },
		func() { c.write(engine.Local, "a") },
		c.read, c.read, c.churn, c.sync,
	}
	var wg sync.WaitGroup
	for _, job := range jobs {
		wg.Go(job)
	}
	wg.Wait()
	last := rounds - 1
	s.has(t, c.shared, fmt.Sprintf("a=%d b=%d", last, last))
	s.has(t, engine.Local, fmt.Sprintf("a=%d", last))
	s.reopen(t)
	s.has(t, c.shared, fmt.Sprintf("a=%d b=%d", last, last))
}

type crowd struct {
	t      *testing.T
	store  *store
	shared engine.Space
}

// check marks the test as failed if err is not nil, and reports whether err is nil. It does not stop the test,
// because only the test's own goroutine may do that.
func (c *crowd) check(err error, doing string) bool {
	if err != nil {
		c.t.Errorf("%s: %v", doing, err)
	}
	return err == nil
}

func (c *crowd) write(sp engine.Space, key string) {
	for n := range rounds {
		if !c.check(c.store.try(sp, fmt.Sprintf("%s=%d", key, n)), "commit") {
			return
		}
	}
}

func (c *crowd) read() {
	for range rounds {
		v, err := c.store.engine.View(c.shared)
		if !c.check(err, "view") {
			return
		}
		_, _, err = v.Get([]byte("a"))
		c.check(err, "get")
		it, err := v.Iterate(nil, nil)
		v.Release()
		if !c.check(err, "iterate") {
			return
		}
		for ok := it.First(); ok; ok = it.Next() {
			_ = it.Value()
		}
		c.check(it.Err(), "iterate")
		it.Close()
	}
}

// churn repeatedly creates and drops a space. It checks that a view opened before the drop can still read the space
// afterwards.
func (c *crowd) churn() {
	for range rounds / 10 {
		sp, err := c.store.engine.CreateSpace()
		if !c.check(err, "create") {
			return
		}
		c.check(c.store.try(sp, "k=v"), "commit")
		v, err := c.store.engine.View(sp)
		if !c.check(err, "view") {
			return
		}
		c.check(c.store.engine.DropSpace(sp), "drop")
		value, ok, err := v.Get([]byte("k"))
		if !ok || string(value) != "v" {
			c.t.Errorf("get after the drop: %q, %v, %v", value, ok, err)
		}
		v.Release()
	}
}

func (c *crowd) sync() {
	for range rounds / 10 {
		c.check(c.store.engine.Sync(), "sync")
	}
}

// droppedUnderWriters drops spaces while goroutines write to them. Once a space is dropped, writes to it must be
// refused. Writes to other spaces must still succeed.
func droppedUnderWriters(t *testing.T, s *store) {
	for range rounds / 4 {
		doomed := s.create(t)
		var (
			writers sync.WaitGroup
			written atomic.Int64
		)
		for range 3 {
			writers.Go(func() { writeUntilDropped(t, s, doomed, &written) })
		}
		for written.Load() < 3 && !t.Failed() {
			s.engine.Spaces()
		}
		s.drop(t, doomed)
		writers.Wait()
		s.write(t, engine.Local, "still=writable")
	}
}

func writeUntilDropped(t *testing.T, s *store, doomed engine.Space, written *atomic.Int64) {
	for {
		err := s.try(doomed, "k=v l=v")
		if errors.Is(err, engine.ErrNoSpace) {
			return
		}
		if err != nil {
			t.Errorf("commit to a space that is being dropped: %v", err)
			return
		}
		written.Add(1)
	}
}
