package staging

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/keys"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// rig has two spaces with 40 keys of 100 KiB each.
type rig struct {
	engine *mem.Engine
	spaces []engine.Space
	open   engine.Batch
	// afterPart, if set, runs after each part but the last.
	afterPart func()
	// weights has the weight of each committed batch.
	weights []int
}

func value(c string) []byte { return []byte(strings.Repeat(c, 100<<10)) }

func newRig() *rig {
	x := &rig{engine: mem.New(mem.Options{})}
	x.open = x.engine.NewBatch()
	for range 2 {
		s := must(x.engine.CreateSpace())
		x.spaces = append(x.spaces, s)
		x.open.Put(s, keys.State, []byte("before"))
		for i := range 40 {
			x.open.Put(s, fmt.Append(nil, "d", i), value("o"))
		}
	}
	must(0, x.engine.Commit(x.open, true))
	x.open.Reset()
	return x
}

// change overwrites, creates and deletes keys, and writes some of them twice.
func (x *rig) change(b engine.Batch) {
	for _, s := range x.spaces {
		b.Put(s, keys.State, []byte("after"))
		for i := range 5 {
			b.Delete(s, fmt.Append(nil, "d", i))
		}
		for i := 20; i < 50; i++ {
			b.Put(s, fmt.Append(nil, "d", i), value("n"))
		}
		b.Put(s, []byte("d0"), value("a"))
		b.Put(s, []byte("d20"), value("b"))
		b.Delete(s, []byte("d49"))
	}
	b.Journal(engine.JournalKey{Shard: 1, First: 1, Last: 1}, [][]byte{[]byte("entry")})
}

func (x *rig) CommitPart() error {
	err := x.commit()
	if x.afterPart != nil {
		x.afterPart()
	}
	return err
}

func (x *rig) commit() error {
	defer x.open.Reset()
	x.weights = append(x.weights, engine.Weight(x.open.Len(), x.open.Size()))
	return x.engine.Commit(x.open, false)
}

func (x *rig) stage() error {
	b := Begin(x.engine, x.open, x)
	x.change(b)
	if err := b.Finish(); err != nil {
		return err
	}
	if err := x.commit(); err != nil {
		return err
	}
	b.Reveal()
	return nil
}

func content(e engine.Engine, spaces ...engine.Space) map[string]string {
	all := map[string]string{}
	for _, s := range spaces {
		view := must(e.View(s))
		it := must(view.Export())
		for ok := it.First(); ok; ok = it.Next() {
			all[fmt.Sprint(s, " ", string(it.Key()))] = string(it.Value())
		}
		it.Close()
		view.Release()
	}
	return all
}

func (x *rig) everything() map[string]string { return content(x.engine, x.engine.Spaces()...) }

func (x *rig) hasJournal() bool {
	return len(must(x.engine.ReadJournal(engine.JournalStream{Shard: 1}, 1))) > 0
}

func resultOfOneBatch() map[string]string {
	x := newRig()
	x.change(x.open)
	must(0, x.commit())
	return x.everything()
}

func TestAStagedCommitHasSmallPartsThatAppearAtOnce(t *testing.T) {
	x := newRig()
	before := x.everything()
	x.afterPart = func() {
		if !maps.Equal(content(x.engine, x.spaces...), before) || x.hasJournal() {
			t.Errorf("part %d is visible", len(x.weights))
		}
	}
	must(0, x.stage())
	if !maps.Equal(x.everything(), resultOfOneBatch()) || !x.hasJournal() {
		t.Error("the result differs from that of one batch")
	}
	for i, weight := range x.weights {
		if weight > partWeight.Get()*3/2 {
			t.Errorf("part %d weighs %d bytes", i, weight)
		}
	}
}

// failAt makes the engine fail at its nth commit from now.
func (x *rig) failAt(n int, applied bool) {
	x.engine.Inject(func(mem.Operation) mem.Fault {
		if n--; n == 0 {
			return mem.Fault{Err: errors.New("killed"), Applied: applied}
		}
		return mem.Fault{}
	})
}

func TestACrashAtAnyPartOrInTheRollbackLeavesAllOrNothing(t *testing.T) {
	whole := newRig()
	before, after := whole.everything(), resultOfOneBatch()
	must(0, whole.stage())
	parts := len(whole.weights)
	for written := 1; written <= parts; written++ {
		x := newRig()
		x.failAt(written, true)
		if x.stage() == nil {
			t.Fatalf("the fault of part %d is not reported", written)
		}
		// Each start gets one batch further.
		for err := errors.ErrUnsupported; err != nil; _, err = RollBack(x.engine) {
			x.engine = x.engine.ProcessCrash()
			x.failAt(2, false)
		}
		want := before
		if written == parts {
			want = after
		}
		if !maps.Equal(x.everything(), want) || x.hasJournal() != (written == parts) {
			t.Errorf("a crash after %d of %d parts leaves a mixed state", written, parts)
		}
	}
}

func TestAMalformedUndoRecordIsReportedAsDamageOfItsSpace(t *testing.T) {
	x := newRig()
	x.failAt(2, true)
	_ = x.stage()
	x.engine = x.engine.ProcessCrash()
	x.open = x.engine.NewBatch()
	x.open.Put(x.spaces[0], undoKey(1), []byte{undoPut, 200})
	must(0, x.commit())
	if all := must(RollBack(x.engine)); len(all) != 1 || all[0].Space != x.spaces[0] || !errors.Is(all[0].Damage, engine.ErrDamaged) {
		t.Errorf("reported %v", all)
	}
}
