package fsmtest

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// applyOpen applies a command, and leaves the batch open.
func (s *scene) applyOpen(c command.Command, nowMs uint64) effect.Outcome {
	index := s.machine.State().Applied.Index + 1
	proposals := []*fsm.Proposal{{Command: c}}
	data := fsm.EncodeEntry(command.Header{Proposer: 1, First: index, Time: nowMs, Count: 1}, proposals, 0)
	run := fsm.Run{Entries: raftmsg.Entries{{Index: index, Term: 1, Data: data}}.Raft(), Bound: []fsm.Bound{{Index: index, Proposals: proposals}}, Cache: s.cache}
	if err := s.machine.Apply(&run); err != nil {
		s.t.Fatal(err)
	}
	return proposals[0].Outcome
}

// commit ends the batch, and with restart also the machine.
func (s *scene) commit(restart bool) {
	b := s.engine.NewBatch()
	defer b.Release()
	if err := s.machine.Flush(b); err != nil {
		s.t.Fatal(err)
	}
	if err := s.engine.Commit(b, false); err != nil {
		s.t.Fatal(err)
	}
	s.machine.Committed()
	if restart {
		s.machine = fsm.NewMachine(s.id, 0, s.view, s.machine.State(), fsm.Configuration{})
	}
}

func (s *Shard) space() (pairs []string) {
	for _, prefix := range []keys.Prefix{keys.History, keys.Data, keys.Garbage, keys.Counts, keys.Meta, keys.Nodes, keys.Session, keys.Txn, keys.Expiry} {
		pairs = append(pairs, s.stored(prefix)...)
	}
	return pairs
}

// workload makes commands on a few keys that mostly hold lists.
type workload struct {
	*rand.Rand
	leader   *scene
	sequence uint64
	prepared *command.Step
	keys     []string
}

func (w *workload) next() command.Command {
	var c command.Command
	switch w.IntN(12) {
	case 0:
		if garbage := w.leader.garbage(); len(garbage) > 0 {
			return fsm.Reclaim(garbage)
		}
		return command.Command{Kind: command.Tick}
	case 1:
		if due, _ := w.leader.machine.Due(w.leader.nowMs, 1); due.Commands != nil {
			return due.Commands[0]
		}
		c = command.Command{Kind: command.DeleteRange, Key: []byte(w.key()), Number: 1}
	case 2:
		c = command.Command{Kind: command.Batch, Atomic: w.IntN(2) == 0, Writes: []command.Command{w.write(), w.write(), w.write()}}
	case 3, 4:
		c = w.txn(command.Txn)
	case 5:
		return w.step()
	default:
		c = w.write()
	}
	w.sequence++
	c.Session = command.Session{Client: 1, Sequence: w.sequence, AnsweredBelow: w.sequence, FirstSent: w.leader.nowMs}
	return c
}

func (w *workload) key() string { return w.keys[w.IntN(len(w.keys))] }

func (w *workload) write() command.Command {
	switch key := w.key(); w.IntN(16) {
	case 0:
		return command.Command{Kind: command.Put, Key: []byte(key)}
	case 1, 2:
		return command.Command{Kind: command.Delete, Key: []byte(key)}
	case 3:
		return expireIn(key, 1+w.Uint64N(20))
	case 4, 5:
		return opCommand(key, pop(w.Int64N(300)))
	case 6, 7:
		return opCommand(key, trim(w.Int64N(40), -1-w.Int64N(40)))
	case 8:
		return opCommand(key, collection.Op{Code: collection.LSet, Ints: []int64{w.Int64N(100)}, Args: push(1, 1+w.IntN(400)).Args})
	default:
		return opCommand(key, push(1+w.IntN(100), 1+w.IntN(400)))
	}
}

func (w *workload) txn(kind command.Kind) command.Command {
	read := opCommand(w.key(), collection.Op{Code: collection.LIndex, Ints: []int64{w.Int64N(50)}})
	read.Kind = command.CollectionRead
	return command.Command{Kind: kind, Atomic: w.IntN(4) > 0, Number: 4, Writes: []command.Command{w.write(), w.write(), read, w.write()}}
}

// step prepares a part, or finishes the last one.
func (w *workload) step() command.Command {
	if step := w.prepared; step != nil {
		w.prepared = nil
		return command.Command{Kind: command.TxnFinish, Step: &command.Step{Attempt: step.Attempt, Commit: w.IntN(4) > 0}}
	}
	c := w.txn(command.TxnPrepare)
	c.Step = &command.Step{Attempt: command.Attempt{ID: command.TxnID{1, byte(w.Uint32())}}}
	w.prepared = c.Step
	return c
}

// runReplicas applies a workload to a leader that commits every entry, and to followers that end their
// batches and restart at other entries. Two of these share a cache. It returns the leader.
func runReplicas(t *testing.T, at level.Level, seed uint64, entries int) *scene {
	leader, followers := newScene(t), []*scene{newScene(t), newScene(t), newScene(t)}
	for _, s := range append(followers, leader) {
		s.Shard = newShard(1, fsm.NewState(1, at, 0))
	}
	cache := fsm.NewCache(4 << 10 << (seed % 10))
	followers[0].cache, followers[2].cache = cache, cache
	w := workload{Rand: rand.New(rand.NewPCG(seed, 1)), leader: leader, keys: []string{"a", "b", "c"}}
	cuts := rand.New(rand.NewPCG(seed, 2))
	for i := range entries {
		c := command.Command{Kind: command.FeedSet, Number: 1}
		if i > 0 {
			c = w.next()
		}
		leader.nowMs += w.Uint64N(2)
		want := leader.apply(c)
		for _, f := range followers {
			if got := f.applyOpen(c, leader.nowMs); !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, entry %d of kind %d: got %+v, want %+v", seed, i, c.Kind, got, want)
			}
		}
		if cuts.IntN(6) == 0 {
			followers[0].commit(cuts.IntN(2) == 0)
		}
		if i%2 == 0 {
			followers[2].commit(false)
		}
	}
	for i, f := range followers {
		f.commit(false)
		if !slices.Equal(f.space(), leader.space()) {
			t.Fatalf("seed %d: follower %d has other records than the leader", seed, i)
		}
	}
	return leader
}

// R38.
func TestCollectionsDoNotDependOnWhereBatchesEnd(t *testing.T) {
	for seed := range uint64(20) {
		runReplicas(t, level.Newest, seed, 10+6*int(seed))
	}
}

// Replicas of two releases must store the same heads, nodes, garbage and outcomes. A change that alters
// the digest needs a feature level (L3).
func TestCollectionsAreStoredAsAtLevel7(t *testing.T) {
	const want = "e3e7629549d2d027729061e3c412c05f576ab8c09606562850e64c154166a36e"
	digest := sha256.New()
	for seed := range uint64(3) {
		s := runReplicas(t, past.TimeJumps-1, seed, 100)
		for _, prefix := range []keys.Prefix{keys.Data, keys.Garbage, keys.Nodes, keys.Session} {
			fmt.Fprint(digest, s.stored(prefix))
		}
	}
	if got := fmt.Sprintf("%x", digest.Sum(nil)); got != want {
		t.Errorf("the digest of the spaces is %s, want %s", got, want)
	}
}

// countingView counts the reads of heads and nodes.
type countingView struct {
	engine.View
	reads *int
}

func (v countingView) Get(key []byte) ([]byte, bool, error) {
	if keys.Data.Has(key) || keys.Nodes.Has(key) {
		*v.reads++
	}
	return v.View.Get(key)
}

// C26.
func TestAnOpReadsFromTheEngineOnlyWhatIsNotCached(t *testing.T) {
	s, reads := newScene(t), 0
	s.apply(opCommand("a", push(1000, 100)))
	s.cache = fsm.NewCache(1 << 20)
	s.machine = fsm.NewMachine(s.id, 0, countingView{s.view, &reads}, s.machine.State(), fsm.Configuration{})
	set := opCommand("a", collection.Op{Code: collection.LSet, Ints: []int64{500}, Args: push(1, 100).Args})
	var got []int
	for range 3 {
		reads = 0
		s.applyOpen(set, s.nowMs)
		s.commit(false)
		got = append(got, reads)
	}
	if want := []int{2, 0, 0}; !slices.Equal(got, want) {
		t.Errorf("the ops have read %v records, want %v", got, want)
	}
}
