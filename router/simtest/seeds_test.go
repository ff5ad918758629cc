package simtest

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

var (
	seeds = flag.Uint64("seeds", 35, "how many seeds to run")
	from  = flag.Uint64("from", seedOfCI(), "the first seed; default $RAPID_SEED")
)

func seedOfCI() uint64 {
	seed, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64) // zero if it is not set
	return seed
}

// faults are the odds of each fault. One in so many requests or ticks has it; zero means never.
type faults struct {
	name string
	// A request is refused; it or its response is lost; it arrives after its connection broke.
	refusal, loss, late int
	// After a write, its router cannot reach the shard for long, or the shard answers with faults.
	cutOff, broken int
	// An unconfirmed read gets an earlier record, as from a deposed leader.
	outdated int
	// These happen at a tick.
	election, split, death int
}

// scenarios take turns by seed.
var scenarios = []faults{
	{name: "contention", outdated: 3},
	{name: "loss", refusal: 25, loss: 15, late: 40, outdated: 10},
	{name: "cut-off", cutOff: 8},
	{name: "broken", broken: 48},
	{name: "splits", loss: 40, late: 60, election: 10, split: 8},
	{name: "deaths", loss: 60, death: 15},
	{name: "all", refusal: 60, loss: 40, late: 80, cutOff: 60, broken: 96, outdated: 10, election: 30, split: 30, death: 60},
}

func TestCommandsAreStrictlySerializableAndTakeEffectOnce(t *testing.T) {
	total := counts{}
	for seed := *from; seed-*from < *seeds && !t.Failed(); seed++ {
		f := scenarios[seed%uint64(len(scenarios))]
		t.Run(fmt.Sprint(seed, "-", f.name), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) { checkSeed(t, newWorld(t, seed, f), total) })
		})
	}
	t.Log(total)
	if t.Failed() || *seeds < 4*uint64(len(scenarios)) {
		return
	}
	events := []string{
		"succeeded", "refused", "unknown and applied", "unknown and absent", "split", "death", "adopted", "claim", "outdated",
		"ranges held: true", "ranges held: false", "local read",
		"shared fetch: answered", "shared fetch: lost", "shared fetch: refused", "shared fetch: met a lock",
		"shared transaction: answered",
	}
	if *seeds >= 400 { // this event happens about once in 30 seeds
		events = append(events, "shared fetch: met a split")
	}
	for _, event := range events {
		if total[event] == 0 {
			t.Errorf("no seed had the event %q", event)
		}
	}
}

// counts says how often each event has happened.
type counts map[string]int

func checkSeed(t *testing.T, w *world, total counts) *history {
	h := w.run()
	err := h.check()
	if err != nil || *seeds == 1 {
		t.Log("\n", h)
	}
	if err != nil {
		t.Fatalf("safety violation: %v\nrepeat: go test ./router/simtest -from %d -seeds 1 -count 20", err, w.seed)
	}
	for event, n := range w.counts {
		total[event] += n
	}
	for _, c := range h.calls {
		total[h.fate(c)]++
		if c.outcome == unknown && w.faults == scenarios[0] {
			t.Errorf("without a fault: %v", c)
		}
	}
	return h
}
