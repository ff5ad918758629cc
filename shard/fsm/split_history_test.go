package fsm

import (
	"bytes"
	"errors"
	"maps"
	"math"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// storedHistory returns the records and the bounds of the history.
func (h *harness) storedHistory() map[string]string {
	it, err := h.view.Export()
	h.must(err)
	defer it.Close()
	all := map[string]string{}
	for ok := it.First(); ok; ok = it.Next() {
		if keys.History.Has(it.Key()) || bytes.Equal(it.Key(), keys.HistoryBounds) {
			all[string(it.Key())] = string(it.Value())
		}
	}
	return all
}

// drawHistory applies writes, trims, and switches of the recording.
func (h *harness) drawHistory(t *rapid.T) {
	for range rapid.IntRange(0, 6).Draw(t, "commands") {
		c := putOf(rapid.StringMatching("[a-h]").Draw(t, "key"), rapid.SampledFrom([]int{1, 256}).Draw(t, "bytes"))
		switch rapid.IntRange(0, 15).Draw(t, "kind") {
		case 14:
			c = command.Command{Kind: command.FeedTrim, Number: int64(h.machine.feed.First + 1)}
		case 15:
			c = command.Command{Kind: command.FeedSet, Number: rapid.SampledFrom([]int64{1, 1, 0}).Draw(t, "on")}
		}
		h.applyAlone(c)
	}
}

// S21: a child that followed the track and one that is copied after the end (S17) are replicas of
// one shard, so they must store the same.
func TestEveryChildGoesOnWithTheHistoryOfItsParent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := splitHarness(t)
		h.machine.state.Level = past.Watch
		h.applyAlone(command.Command{Kind: command.FeedSet, Number: rapid.SampledFrom([]int64{1, 1, 0}).Draw(t, "on")})
		h.drawHistory(t)
		h.commit()
		own := h.viewOf(h.engine.CreateSpace())
		track, err := OpenTrack(own)
		h.must(err)
		followed := h.copyChildren(func() {
			h.drawHistory(t)
			h.write(func(b engine.Batch) error { return track.Flush(h.machine, b) })
			h.machine.Committed()
		})
		h.write(func(b engine.Batch) error { return track.Replay(b, own, middle, followed, math.MaxInt) })
		h.applyAlone(splitStep(command.EndShard, 0, 0))
		h.commit()
		late := h.copyChildren(func() {})
		for _, view := range append(followed[:], late[:]...) {
			checkChildHistory(h, h.childOn(view))
		}
	})
}

func checkChildHistory(parent, child *harness) {
	if got, want := child.storedHistory(), parent.storedHistory(); !maps.Equal(got, want) {
		parent.t.Fatalf("the child stores the history %q, and its parent %q", got, want)
	}
	before := parent.machine.feed.History
	child.applyAlone(plainPut("k"))
	child.commit()
	history := child.machine.feed.History
	if !before.Recording {
		if _, err := ReadPage(child.view, history, PageQuery{After: before.Version, Hashes: partition.Whole}); !errors.Is(err, ErrHistoryGone) {
			parent.t.Fatalf("the child of a shard that does not record answers %v", err)
		}
		return
	}
	changes, err := child.changesAfter(history, before.Floor)
	if want := before.Version - before.Floor + 1; err != nil || uint64(len(changes)) != want {
		parent.t.Fatalf("the child has %d changes, want %d: %v", len(changes), want, err)
	}
}
