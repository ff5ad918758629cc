package fsm

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/internal/past"
)

func ancestryHarness(t rapid.TB) *harness {
	h := splitHarness(t)
	h.machine.state.Level, h.machine.state.VersionBase = past.Ancestry, versionOrigin
	h.lead(1, command.Command{Kind: command.Tick})
	return h
}

var anyPut = command.Command{Kind: command.Put, Key: []byte("k")}

func raiseOf(epoch, floor uint64) command.Command {
	return command.Command{Kind: command.SetMode, Value: command.Mode{Epoch: epoch}.AppendTo(nil), Number: int64(floor)}
}

// lead commits a command that the store with the given history ID has proposed.
func (h *harness) lead(historyID uint32, c command.Command) {
	h.historyID = historyID
	h.applyAlone(c)
	h.commit()
}

// reopen replaces the machine with one that knows only the space, after the given number of recoveries.
func (h *harness) reopen(recoveries uint32) {
	state, conf, err := Load(h.view)
	h.must(err)
	state = state.InGeneration(state.Generation + recoveries)
	h.write(func(b engine.Batch) error { return Bootstrap(b, h.view.Space(), state, conf) })
	h.machine, h.index = NewMachine(7, 0, h.view, state, conf), state.Applied.Index
	h.must(h.machine.Load())
}

func (h *harness) position() *kvpb.FeedPosition {
	return h.machine.History().Ancestry.Position(h.machine.state.Generation, h.machine.state.Version())
}

// continues applies the checks of a store to a position.
func (h *harness) continues(p *kvpb.FeedPosition) bool {
	state := h.machine.State()
	return h.machine.History().Ancestry.Kinship(p) == Own && p.Generation <= state.Generation && p.Version <= state.Version()
}

// F28. A shard is written by three stores, recovered, split, and returned to copies of itself, also to the same one twice.
func TestAPositionIdentifiesAHistory(t *testing.T) {
	type seen struct {
		position *kvpb.FeedPosition
		// writes numbers the writes that lead here, and returns counts the returns to a copy before.
		writes  []int
		returns int
	}
	rapid.Check(t, func(t *rapid.T) {
		h, copied := ancestryHarness(t), newHarness(t)
		stores, lastID := []uint32{1, 2, 3}, uint32(3)
		restart := func(store int) { lastID++; stores[store] = lastID }
		leader := func() uint32 { return rapid.SampledFrom(stores).Draw(t, "leader") }
		var now, ofCopy seen
		var all []seen
		check := func() {
			h.must(h.machine.Load())
			for _, s := range all {
				isPast := len(s.writes) <= len(now.writes) && slices.Equal(s.writes, now.writes[:len(s.writes)])
				if got := h.continues(s.position); (got && !isPast) || (!got && s.returns == now.returns) {
					t.Fatalf("%v after the writes %v is continued: %v; the shard has had %v", s.position, s.writes, got, now.writes)
				}
			}
		}
		copied.install(h)
		for step := range 40 {
			switch rapid.IntRange(0, 11).Draw(t, "event") {
			case 0:
				restart(rapid.IntRange(0, 2).Draw(t, "store"))
				h.reopen(0)
			case 1:
				h.reopen(rapid.Uint32Range(1, 2).Draw(t, "recoveries"))
			case 2:
				h = h.child()
			case 3:
				copied.install(h)
				ofCopy = now
			case 4, 5:
				h.install(copied)
				h.reopen(rapid.Uint32Range(0, 1).Draw(t, "recoveries"))
				now.writes, now.returns = ofCopy.writes, now.returns+1
				for store := range stores {
					restart(store)
				}
			case 6:
				floor := h.machine.state.Version() + rapid.Uint64Range(1, 3).Draw(t, "raise")
				h.lead(leader(), raiseOf(uint64(step)+1, floor))
			default:
				h.lead(leader(), anyPut)
				now.writes = append(slices.Clip(now.writes), step)
			}
			check() // A reader may ask before the new leader's first entry.
			h.lead(leader(), command.Command{Kind: command.Tick})
			now.position = h.position()
			all = append(all, now)
			check()
		}
	})
}

// A stored backup chain or resume token may have such a position.
func TestAPositionWithoutAnIDEndsWithItsGeneration(t *testing.T) {
	h := ancestryHarness(t)
	h.lead(1, anyPut)
	last := h.position()
	h.reopen(1)
	if p := h.position(); p.HistoryId != 0 {
		t.Errorf("before its first entry, the generation has the position %v", p)
	}
	h.lead(2, anyPut)
	for version, want := range map[uint64]bool{last.Version: true, last.Version + 1: false} {
		if got := h.continues(&kvpb.FeedPosition{Generation: last.Generation, Version: version}); got != want {
			t.Errorf("%d versions after the recovery's base: %v", version-last.Version, got)
		}
	}
}

func TestAnIdleShardGetsAHistoryIDAfterItsLevelIsRaised(t *testing.T) {
	h := splitHarness(t)
	h.lead(0, command.Command{Kind: command.RaiseLevel, Number: int64(past.Ancestry)})
	before := h.position()
	h.lead(7, command.Command{Kind: command.Tick})
	if after := h.position(); before.HistoryId != 0 || after.HistoryId != 7 || !h.continues(before) {
		t.Errorf("the position goes from %v to %v", before, after)
	}
}

func TestOnlyRestartsOfWritersUseUpAnAncestry(t *testing.T) {
	h := ancestryHarness(t)
	first := h.position()
	for id := range uint32(3 * maxWriters) {
		h.lead(100+id, command.Command{Kind: command.Tick})
	}
	if got := h.position(); got.HistoryId != first.HistoryId {
		t.Errorf("elections have moved an idle shard from %v to %v", first, got)
	}
	for i := range uint32(3 * maxWriters) {
		h.lead(2+i%3, anyPut)
	}
	if !h.continues(first) {
		t.Error("three leaders have displaced the first")
	}
	for id := range uint32(maxWriters) {
		h.lead(100+id, anyPut)
	}
	h.reopen(0)
	if a := h.machine.feed.Ancestry; len(a.writers) != maxWriters || a.Kinship(first) != Forgotten {
		t.Errorf("with %d writers, the first position is of kinship %v", len(a.writers), a.Kinship(first))
	}
}

func TestOnlyRecoveriesAreCountedAndChildrenInheritTheCount(t *testing.T) {
	h := ancestryHarness(t)
	var counts []uint64
	for _, event := range []func(){
		func() { h.reopen(0) },
		func() { h.reopen(1) },
		func() { h.lead(1, raiseOf(1, 2*versionOrigin)) },
		func() { h = h.child() },
		func() { h.reopen(1) },
		func() { h = h.child(); h.reopen(1) },
		func() { h.reopen(3) },
	} {
		event()
		h.must(h.machine.Load())
		first := h.machine.Recoveries()
		h.lead(1, anyPut)
		if after := h.machine.Recoveries(); after != first {
			t.Errorf("the first entry finds the count %d, and leaves %d", first, after)
		}
		counts = append(counts, h.machine.Recoveries())
	}
	if got := fmt.Sprint(counts); got != "[0 1 1 1 2 4 7]" {
		t.Errorf("the counts are %s", got)
	}
}
