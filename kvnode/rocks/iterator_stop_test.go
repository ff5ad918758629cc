package rocks

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
)

// Runs of tombstones of every length lie between the live keys. Some keys have more versions than RocksDB may skip,
// and some of those are newer than the iterator, so that RocksDB gives up at live keys too.
func TestAMoveOverDeadEntriesMissesAndRepeatsNoKey(t *testing.T) {
	e, f := withSpace(t)
	var live [][]byte
	next := 0
	for gap := range 2 * maxSkipped {
		dead := between(next, next+gap)
		putKeys(t, f, dead[:rand.IntN(gap+1)])
		deleteKeys(t, f, dead)
		live = append(live, dataKey(next+gap))
		next += gap + 1
	}
	rewrite := func() {
		for _, key := range live {
			putKeys(t, f, slices.Repeat([][]byte{key}, 1+rand.IntN(2*maxSkipped)))
		}
	}
	rewrite()
	snapshot, err := e.FixedView(f.space)
	check(t, err)
	defer snapshot.Release()
	rewrite()
	for _, from := range []engine.FixedView{f, snapshot} {
		it, err := from.Iterate([]byte("d"), []byte("e"))
		check(t, err)
		defer it.Close()
		for i, key := range live[1:] {
			arrives := func(moved bool, want []byte) bool { return moved && bytes.Equal(it.Key(), want) }
			if !arrives(it.SeekLT(key), live[i]) || !arrives(it.Next(), key) || !arrives(it.Prev(), live[i]) ||
				!arrives(it.SeekGE(append(bytes.Clone(live[i]), 0)), key) {
				t.Fatalf("a move between %q and %q has gone wrong: %v", live[i], key, it.Err())
			}
		}
	}
}

func TestAMoveReportsItsProgressAfterLittleWork(t *testing.T) {
	const tombstones = 20_000
	_, f := withSpace(t)
	deleteKeys(t, f, between(0, tombstones))
	for direction, seek := range map[int]func(engine.Iterator) bool{1: engine.Iterator.First, -1: engine.Iterator.Last} {
		it, err := f.Iterate([]byte("d"), []byte("e"))
		check(t, err)
		meter := newWorkMeter(t)
		var previous []byte
		it.OnProgress(func(at []byte) error {
			n := meter.lap().tombstones
			if n > maxSkipped+1 || (previous != nil && bytes.Compare(at, previous) != direction) {
				t.Errorf("%q follows %q, after %d tombstones", at, previous, n)
			}
			previous = bytes.Clone(at)
			return nil
		})
		if seek(it) || it.Err() != nil || meter.total.tombstones < tombstones-maxSkipped {
			t.Errorf("the reports cover %d tombstones: %v", meter.total.tombstones, it.Err())
		}
		stop := errors.New("stop")
		it.OnProgress(func([]byte) error { return stop })
		if seek(it) || !errors.Is(it.Err(), stop) {
			t.Errorf("a stopped move has ended with %v", it.Err())
		}
		it.Close()
	}
}

func TestAReusedIteratorForgetsItsFunctionForProgress(t *testing.T) {
	_, f := withSpace(t)
	deleteKeys(t, f, between(0, 2*maxSkipped))
	it, err := f.Iterate([]byte("d"), []byte("e"))
	check(t, err)
	it.OnProgress(func([]byte) error { return errors.New("the first user's function has run") })
	it.Close()
	it, err = f.Iterate([]byte("d"), []byte("e"))
	check(t, err)
	defer it.Close()
	it.First()
	check(t, it.Err())
}
