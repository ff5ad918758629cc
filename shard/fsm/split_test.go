package fsm

import (
	"fmt"
	"maps"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

const middle = Cut(1<<31 - 1)

func splitHarness(t rapid.TB) *harness {
	h := txnHarness(t)
	h.machine.state.Level = past.Split
	h.machine.changed = true // so that the configuration is stored
	return h
}

func (h *harness) must(err error) {
	if err != nil {
		h.t.Helper()
		h.t.Fatal(err)
	}
}

func (h *harness) viewOf(space engine.Space, err error) engine.View {
	h.must(err)
	view, err := h.engine.View(space)
	h.must(err)
	return view
}

// write commits a batch of its own.
func (h *harness) write(fill func(b engine.Batch) error) {
	b := h.engine.NewBatch()
	h.must(fill(b))
	h.must(h.engine.Commit(b, false))
}

// hashed returns the hashed records of a space that belong to a child.
func (h *harness) hashed(view engine.View, child int) map[string]string {
	it, err := view.Export()
	h.must(err)
	defer it.Close()
	all := map[string]string{}
	for ok := it.First(); ok; ok = it.Next() {
		if i, hashed := middle.childOf(it.Key()); hashed && (i == child || view != h.view) {
			all[string(it.Key())] = string(it.Value())
		}
	}
	return all
}

// child returns a harness for a child of the shard, without its records.
func (h *harness) child() *harness {
	h.commit()
	return h.childOn(h.viewOf(h.engine.CreateSpace()))
}

// childOn returns a harness for a child of the shard that begins on a space.
func (h *harness) childOn(view engine.View) *harness {
	h.write(func(b engine.Batch) error {
		_, _, err := h.machine.Inherit(b, view.Space(), []ident.PeerID{5})
		return err
	})
	state, conf, err := Load(view)
	h.must(err)
	return &harness{
		t: h.t, engine: h.engine, view: view, machine: NewMachine(8, 5, view, state, conf), batch: h.engine.NewBatch(),
		index: state.Applied.Index, now: h.now,
	}
}

func splitStep(kind command.Kind, confIndex int64, fence uint64) command.Command {
	return command.Command{Kind: kind, Number: confIndex, Fence: command.Fence{Term: fence}, Value: []byte("split")}
}

func plainPut(key string) command.Command {
	return command.Command{Kind: command.Put, Key: []byte(key), Value: []byte("v")}
}

func TestNothingCountsAfterTheEnd(t *testing.T) {
	h := splitHarness(t)
	h.applyAlone(command.Command{Kind: command.Put, Key: []byte("k"), Expiry: command.Expiry{Lifetime: command.For, Ms: 5}})
	h.applyAlone(splitStep(command.EndShard, 0, 2))
	want := h.machine.State()
	h.now += 100
	for _, c := range []command.Command{plainPut("k"), {Kind: command.RaiseFence, Fence: command.Fence{Term: 9}}, splitStep(command.EndShard, 0, 3)} {
		if out := h.applyAlone(c); out.Refusal != effect.ShardEnded {
			t.Errorf("kind %d: %+v", c.Kind, out)
		}
	}
	h.commit()
	state, conf, err := Load(h.view)
	h.must(err)
	if conf.End == nil || conf.End.At != want.Applied || string(conf.End.Split) != "split" || conf.Fence.Term != 2 {
		t.Errorf("the stored configuration is %+v", conf)
	}
	if want.Applied.Index += 3; state != want {
		t.Errorf("got %+v, want %+v", state, want)
	}
	if c, err := h.due(); c != nil || err != nil || h.machine.NextDue() != NoneDue {
		t.Errorf("it would reap %+v: %v", c, err)
	}
}

func TestAStaleEndHasNoEffect(t *testing.T) {
	h := splitHarness(t)
	h.applyAlone(splitStep(command.Mark, 0, 5))
	h.applyAlone(splitStep(command.EndShard, 0, 4))
	h.applyAlone(splitStep(command.EndShard, 1, 5))
	if out := h.applyAlone(plainPut("k")); !out.Applied {
		t.Errorf("the shard has ended: %+v", out)
	}
}

func TestVersionsContinueInAChild(t *testing.T) {
	for _, base := range []uint64{0, versionAt(1000)} {
		h := splitHarness(t)
		h.machine.state.VersionBase = base
		last := h.applyAlone(plainPut("k")).Version
		h.applyAlone(splitStep(command.EndShard, 0, 0))
		end := h.machine.State().Applied
		h.applyAlone(plainPut("late"))
		child := h.child()
		if s := child.machine.State(); s.Applied != end || s.Generation != 10 || s.Time != h.now {
			t.Errorf("the child begins with %+v", s)
		}
		if next := child.applyAlone(plainPut("k")).Version; next != last+1 {
			t.Errorf("base %d: version %d follows %d", base, next, last)
		}
	}
}

func TestAChildAnswersTheRetryOfItsPartOfABatch(t *testing.T) {
	for _, stored := range []level.Level{past.Txn, past.Split} {
		h := splitHarness(t)
		h.machine.state.Level = stored
		whole := command.Command{Kind: command.Batch, Session: command.Session{Client: 1, Sequence: 1, FirstSent: h.now}}
		for i := range 12 {
			whole.Writes = append(whole.Writes, command.Command{Kind: command.Increment, Key: fmt.Append(nil, i%8), Number: int64(i + 1)})
		}
		first := h.applyAlone(whole)
		h.machine.state.Level = past.Split
		for child := range Children {
			part, want := whole, effect.Outcome{Applied: true}
			part.Writes = nil
			for i, w := range whole.Writes {
				if to, _ := middle.childOf(keys.AppendData(nil, w.Key)); to == child {
					part.Writes, want.Writes = append(part.Writes, w), append(want.Writes, first.Writes[i])
				}
			}
			if stored < past.Split {
				want = effect.Outcome{Refusal: effect.SessionExpired}
			}
			if got := h.child().applyAlone(part); !reflect.DeepEqual(got, want) {
				t.Errorf("stored at level %d, child %d: got %+v, want %+v", stored, child, got, want)
			}
		}
		if got := h.child().applyAlone(whole); !reflect.DeepEqual(got, first) {
			t.Errorf("stored at level %d: the whole batch gets %+v, want %+v", stored, got, first)
		}
	}
}

func (h *harness) drawWrites(t *rapid.T) {
	for range rapid.IntRange(0, 8).Draw(t, "writes") {
		c := drawTxnPart(t, command.Put, command.Put, command.Delete, command.Expire, command.Append)
		c.Key = append(c.Key, rapid.ByteRange('0', '2').Draw(t, "suffix"))
		h.now += rapid.Uint64Range(0, 2).Draw(t, "ms")
		h.applyAlone(c)
	}
}

// copyChildren copies the shard in small steps, and calls between after each.
func (h *harness) copyChildren(between func()) (children [Children]engine.View) {
	export, err := h.view.Export()
	h.must(err)
	c := Copy{Export: export, Cut: middle}
	for i := range c.To {
		c.To[i], err = h.engine.Import()
		h.must(err)
	}
	for done := false; !done; between() {
		_, done, err = c.Step(64)
		h.must(err)
	}
	for i := range children {
		children[i] = h.viewOf(c.To[i].Finish())
		h.write(func(b engine.Batch) error { c.Complete(b, i, children[i].Space()); return nil })
	}
	return children
}

func TestCopyAndTrackAreTheParent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := splitHarness(t)
		h.drawWrites(t)
		h.commit()
		own := h.viewOf(h.engine.CreateSpace())
		reopened := func() *Track {
			track, err := OpenTrack(own)
			h.must(err)
			return track
		}
		write := func() {
			h.drawWrites(t)
			h.write(func(b engine.Batch) error { return reopened().Flush(h.machine, b) })
			h.machine.Committed()
		}
		children := h.copyChildren(write)
		for reopened().Backlog() > 0 {
			h.write(func(b engine.Batch) error { return reopened().Replay(b, own, middle, children, 1) })
			if rapid.IntRange(0, 3).Draw(t, "more") == 3 {
				write()
			}
		}
		for i, child := range children {
			got, expiries := h.hashed(child, i), uint64(0)
			for key := range got {
				if keys.Expiry.Has([]byte(key)) {
					expiries++
				}
			}
			count, err := loadExpiryCount(child)
			if want := h.hashed(h.view, i); !maps.Equal(got, want) || count != expiries || err != nil {
				t.Fatalf("child %d has %q and counts %d expiries, want %q: %v", i, got, count, want, err)
			}
		}
	})
}
