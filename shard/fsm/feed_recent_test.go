package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// F6: also for a copy of the history that the machine has left behind, and across changes of leader.
func TestARecentPageEqualsTheStoredOne(t *testing.T) {
	h := recordingHarness(t)
	g := generator{rand.New(rand.NewPCG(1, 3)), h}
	leader, pages := h.machine.state.LastLeader.Leader, 0
	h.machine.peer = leader
	for i := range 1500 {
		before := h.machine.feed.History
		switch g.IntN(200) {
		case 0:
			h.do(command.Command{Kind: command.FeedSet}, putOf("a", 1), command.Command{Kind: command.FeedSet, Number: 1})
		case 1:
			h.machine.peer = leader + 1
		}
		h.do(g.command(), putOf(strings.Repeat("b", 1+g.IntN(300)), g.IntN(keys.MaxStoredValue)))
		h.commit()
		h.machine.peer = leader

		q := PageQuery{After: before.Version - g.Uint64N(200), Hashes: partition.Whole, MaxBytes: oneOf(g, 1, 1000, maxPageBytes)}
		if !before.HasRecent(q.After) {
			continue
		}
		pages++
		got, err := before.RecentPage(q)
		want, unreadable := ReadPage(h.view, before, q)
		if err != nil || unreadable != nil {
			t.Fatalf("step %d: %v, %v", i, err, unreadable)
		}
		if hasUnstoredValue(t, got.Changes) {
			pages--
		} else if !bytes.Equal(got.Changes, want.Changes) || got.Reached.Version != want.Reached.Version {
			t.Fatalf("step %d, %+v: %d bytes up to %v, want %d up to %v", i, q, len(got.Changes), got.Reached, len(want.Changes), want.Reached)
		}
	}
	if pages < 300 {
		t.Errorf("only %d pages came from memory", pages)
	}
}

func hasUnstoredValue(t *testing.T, page []byte) bool {
	var c keys.Change
	for rest := (keys.Page{Bytes: page}); len(rest.Bytes) > 0; {
		if err := rest.Next(&c); err != nil {
			t.Fatal(err)
		}
		if len(c.Value) > keys.MaxStoredValue {
			return true
		}
	}
	return false
}

// F1.
func TestARecentPageHasValuesUpTo256BytesAndTheHistoryUpTo32(t *testing.T) {
	h := recordingHarness(t)
	h.machine.peer = h.machine.state.LastLeader.Leader
	q := PageQuery{After: h.machine.state.Version(), Hashes: partition.Whole, MaxBytes: maxPageBytes}
	h.do(putOf("k", 0), putOf("k", 32), putOf("k", 33), putOf("k", 256), putOf("k", 257))
	h.commit()
	recent, err := h.machine.feed.RecentPage(q)
	h.must(err)
	stored, err := ReadPage(h.view, h.machine.feed.History, q)
	h.must(err)
	for want, page := range map[string][]byte{"0/0 32/32 33/33 256/256 0/257 ": recent.Changes, "0/0 32/32 0/33 0/256 0/257 ": stored.Changes} {
		var got string
		var c keys.Change
		for rest := (keys.Page{Bytes: page}); len(rest.Bytes) > 0; {
			h.must(rest.Next(&c))
			got += fmt.Sprintf("%d/%d ", len(c.Value), c.Length)
		}
		if got != want {
			t.Errorf("values and lengths %s, want %s", got, want)
		}
	}
}
