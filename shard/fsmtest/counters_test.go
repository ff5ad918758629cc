package fsmtest

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

// countedKeys are of both layouts, of no database, of no valid namespace and of the root. The first four
// have one hash, and so do the last three.
var countedKeys = []string{
	"__ns:a__:0:{t}x", "__ns:a__:7:{t}x", "__ns:b__:{t}", "{t}root",
	"__ns:a__:0:y", "__ns:a__:0:z", "__ns:?__:0:x",
	"{__ns:a__}0:x", "{__ns:a__}15:y", "~{__ns:a__}",
}

// countedWorkload adds strings, renames and steps of the count to the workload on lists.
type countedWorkload struct {
	workload
	countsFrom int // the first entry that may be a Count
	entries    int
}

func newCountedWorkload(seed uint64, leader *scene) *countedWorkload {
	return &countedWorkload{workload: workload{Rand: rand.New(rand.NewPCG(seed, 1)), leader: leader, keys: countedKeys}, countsFrom: int(seed % 60)}
}

func (w *countedWorkload) next() command.Command {
	w.entries++
	switch choice := w.IntN(12); {
	case choice < 3 && w.entries > w.countsFrom && !w.leader.machine.IsCounted():
		return command.Command{Kind: command.Count, Number: 1 + w.Int64N(2<<10<<w.IntN(7))}
	case choice == 3:
		return command.Command{Kind: command.Append, Key: []byte(w.key()), Value: make([]byte, w.IntN(100))}
	case choice == 4:
		return opCommand(countedKeys[w.IntN(4)], renameFrom(countedKeys[w.IntN(4)]))
	case choice == 5:
		return opCommand(countedKeys[7+w.IntN(3)], renameFrom(countedKeys[7+w.IntN(3)]))
	}
	return w.workload.next()
}

// uncountedScene is a shard that has just been raised to the level of counters.
func uncountedScene(t *testing.T) *scene {
	s := newScene(t)
	s.Shard = newShard(1, fsm.NewState(1, past.Counters-1, 0))
	s.Apply(command.Command{Kind: command.RaiseLevel, Number: int64(past.Counters)}, s.nowMs)
	return s
}

// R54, R55 and R38. The leader is checked against a scan after each entry.
func TestCountersEqualAScanWhereverBatchesEnd(t *testing.T) {
	slowtest.Skip(t)
	complete := 0
	for seed := range uint64(30) {
		leader, follower := uncountedScene(t), uncountedScene(t)
		follower.cache = fsm.NewCache(4 << 10 << (seed % 10))
		w := newCountedWorkload(seed, leader)
		for i := range 160 {
			c := w.next()
			leader.nowMs += w.Uint64N(2)
			if want, got := leader.apply(c), follower.applyOpen(c, leader.nowMs); !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, entry %d of kind %d: got %+v, want %+v", seed, i, c.Kind, got, want)
			}
			if w.IntN(8) > 0 {
				continue
			}
			follower.commit(w.IntN(2) == 0)
			if !slices.Equal(follower.space(), leader.space()) {
				t.Fatalf("seed %d, entry %d: the follower has other records than the leader", seed, i)
			}
		}
		if leader.machine.IsCounted() {
			complete++
		}
	}
	if complete < 10 {
		t.Errorf("only %d runs have completed their count", complete)
	}
}

// R56.
func TestTheChildrenOfASplitGetTheCountersOfTheirKeys(t *testing.T) {
	for seed := range uint64(30) {
		s := uncountedScene(t)
		w := newCountedWorkload(seed, s)
		for range 50 {
			s.Apply(w.next(), s.nowMs)
		}
		cut := fsm.Cut(w.Uint32())
		children := s.copyChildren(cut)
		own := s.newView(s.engine.CreateSpace())
		track, err := fsm.OpenTrack(own)
		s.must(err)
		for range 50 {
			s.applyOpen(w.next(), s.nowMs)
			s.write(func(b engine.Batch) error { return track.Flush(s.machine, b) })
			s.machine.Committed()
		}
		for track.Backlog() > 0 {
			s.write(func(b engine.Batch) error { return track.Replay(b, own, cut, children, 1<<w.IntN(16)) })
		}
		for i, child := range children {
			s.write(func(b engine.Batch) error {
				_, _, err := s.machine.Inherit(b, child.Space(), nil)
				return err
			})
			got, _, _ := child.Get(keys.CountCursor)
			want, _, _ := s.view.Get(keys.CountCursor)
			if err := CheckCounters(child); err != nil || string(got) != string(want) {
				t.Fatalf("seed %d, child %d has the cursor %q, want %q: %v", seed, i, got, want, err)
			}
		}
	}
}

// R56. The copy holds the counters of 2,048 namespaces, so the first list is within those and the others are not.
func TestASplitCountsAnyNumberOfPrefixes(t *testing.T) {
	s := newScene(t)
	for _, key := range []string{"__ns:a__:0:list", "__ns:n2090__:1:list", "__ns:z__:0:list", "{__ns:z__}3:list", "root"} {
		s.run(key, push(500, 200))
	}
	for i := range 2100 {
		for _, key := range []string{"x", "y"} {
			s.Apply(command.Command{Kind: command.Put, Key: fmt.Appendf(nil, "__ns:n%04d__:0:%s", i, key)}, s.nowMs)
		}
	}
	for i, child := range s.copyChildren(1 << 31) {
		s.write(func(b engine.Batch) error {
			_, _, err := s.machine.Inherit(b, child.Space(), nil)
			return err
		})
		if err := CheckCounters(child); err != nil {
			t.Errorf("child %d: %v", i, err)
		}
	}
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) write(fill func(engine.Batch) error) {
	b := s.engine.NewBatch()
	defer b.Release()
	s.must(fill(b))
	s.must(s.engine.Commit(b, false))
}

func (s *scene) newView(space engine.Space, err error) engine.View {
	s.must(err)
	view, err := s.engine.View(space)
	s.must(err)
	return view
}

func (s *scene) copyChildren(cut fsm.Cut) (children [fsm.Children]engine.View) {
	export, err := s.view.Export()
	s.must(err)
	defer export.Close()
	c := fsm.Copy{Export: export, Cut: cut}
	for i := range c.To {
		c.To[i], err = s.engine.Import()
		s.must(err)
	}
	for done := false; !done; {
		_, done, err = c.Step(4 << 10)
		s.must(err)
	}
	for i := range children {
		children[i] = s.newView(c.To[i].Finish())
		s.write(func(b engine.Batch) error {
			c.Complete(b, i, children[i].Space())
			return nil
		})
	}
	return children
}

func TestAHugeCollectionIsCountedInBoundedSteps(t *testing.T) {
	s := uncountedScene(t)
	s.run("{__ns:a__}0:list", push(5000, 200))
	steps := 0
	for ; !s.machine.IsCounted(); steps++ {
		s.Apply(command.Command{Kind: command.Count, Number: 200 << 10}, s.nowMs)
	}
	s.check()
	if nodes := len(s.stored(keys.Nodes)); steps < nodes/100 {
		t.Errorf("%d steps for %d nodes", steps, nodes)
	}
}

func TestAnEmptiedNamespaceLeavesNoRecord(t *testing.T) {
	s := newScene(t)
	s.run("{__ns:a__}0:list", push(500, 200))
	s.apply(command.Command{Kind: command.Put, Key: []byte("{__ns:a__}1:string"), Value: []byte("value")})
	s.run("{__ns:a__}2:hash", collection.Op{Code: collection.HSet, Args: [][]byte{[]byte("field"), []byte("value")}})
	s.apply(command.Command{Kind: command.DeleteRange, Number: 10})
	if stored := s.stored(keys.Counts); len(stored) != 1 {
		t.Errorf("besides the cursor it stores %q", stored)
	}
}

func TestCheckCountersFindsAWrongCounter(t *testing.T) {
	s := newScene(t)
	s.apply(command.Command{Kind: command.Put, Key: []byte("{__ns:a__}0:k")})
	s.write(func(b engine.Batch) error {
		b.Put(s.view.Space(), keys.CountersKey([]byte("{__ns:a__}")), keys.AppendCounters(nil, &keys.Counters{{Keys: 1, Bytes: 14}}))
		return nil
	})
	if err := s.Check(); err == nil || !strings.Contains(err.Error(), "a scan finds") {
		t.Errorf("got %v", err)
	}
}
