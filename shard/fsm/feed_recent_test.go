package fsm

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/miruvor/miruvor/shard/command"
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
		h.do(g.command(), putOf("b", g.IntN(300)))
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
		if !bytes.Equal(got.Changes, want.Changes) || got.Reached.Version != want.Reached.Version {
			t.Fatalf("step %d, %+v: %d bytes up to %v, want %d up to %v", i, q, len(got.Changes), got.Reached, len(want.Changes), want.Reached)
		}
	}
	if pages < 300 {
		t.Errorf("only %d pages came from memory", pages)
	}
}
