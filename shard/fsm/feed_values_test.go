package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

func keepValues(on int64) command.Command {
	return command.Command{Kind: command.FeedKeepValues, Number: on}
}

func keepingHarness(t rapid.TB) *harness {
	h := newHarness(t)
	h.machine.state.Level, h.now = past.WholeCommits, 1000
	h.do(keepValues(1))
	h.commit()
	return h
}

func atomicBatch(writes ...command.Command) command.Command {
	return command.Command{Kind: command.Batch, Atomic: true, Writes: writes}
}

// describeChanges commits, and lists each change after a version as its Remaining and the length of its kept value.
func (h *harness) describeChanges(after uint64) (described string) {
	h.commit()
	got, err := ReadPage(h.view, h.machine.feed.History, PageQuery{After: after, Hashes: partition.Whole, MaxBytes: maxPageBytes})
	h.must(err)
	for page := (keys.Page{Bytes: got.Changes}); len(page.Bytes) > 0; {
		var c keys.Change
		h.must(page.Next(&c))
		value, err := ReadKeptValue(h.view, c.Kept, page.Version)
		h.must(err)
		described += fmt.Sprintf("%d/%d ", c.Remaining, len(value))
	}
	return described
}

// F23.
func TestEachCommandOfAnEntryIsACommit(t *testing.T) {
	for _, c := range []struct {
		level level.Level
		want  string
	}{
		{past.WholeCommits, "1/0 3/0 2/0 1/0 1/0 "},
		{past.WholeCommits - 1, "0/0 0/0 0/0 0/0 0/0 "},
	} {
		h := recordingHarness(t)
		h.machine.state.Level = c.level
		start := h.machine.state.Version()
		h.do(putOf("a", 1), atomicBatch(putOf("a", 100), putOf("b", 1), putOf("c", 1)), putOf("a", 1))
		if got := h.describeChanges(start); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// F24. A batch frees a large value when a later command reads and replaces it.
func TestValuesAreKeptWhileTheShardIsToldTo(t *testing.T) {
	h := keepingHarness(t)
	start := h.machine.state.Version()
	replace := putOf("k", largeValueBytes+1)
	replace.ReturnPrevious = true
	h.do(putOf("k", 32), putOf("k", 33), putOf("k", largeValueBytes), replace, atomicBatch(replace, replace), keepValues(0), putOf("k", 40))
	if got, want := h.describeChanges(start), "1/0 1/33 1/65536 1/65537 2/65537 1/65537 1/0 "; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if value, err := ReadKeptValue(h.view, 1, start+1); value != nil || err != nil {
		t.Errorf("the value of another version is %q, %v", value, err)
	}
}

// F25.
func TestKeptValuesAreTrimmedApartFromTheHistory(t *testing.T) {
	h := keepingHarness(t)
	start := h.machine.state.Version()
	for range 4 {
		h.do(putOf("k", 1000))
		h.now += 100
	}
	h.commit()
	if history := h.machine.feed.Bytes(); history > 100 {
		t.Errorf("the history has %d bytes", history)
	}
	for _, step := range []struct {
		beforeMs, keepBytes uint64
		want                string
	}{
		{1050, 1 << 20, "1/0 1/1000 1/1000 1/1000 "},
		{0, 1500, "1/0 1/0 1/0 1/1000 "},
		{2000, 1 << 20, "1/0 1/0 1/0 1/0 "},
	} {
		plan, err := h.machine.PlanValuesTrim(step.beforeMs, step.keepBytes)
		h.must(err)
		h.do(command.Command{Kind: command.FeedTrimValues, Number: int64(plan.Below)})
		if got := h.describeChanges(start); got != step.want {
			t.Errorf("%+v: got %s", step, got)
		}
	}
	if left := h.machine.feed.Values.Bytes(); left != 0 {
		t.Errorf("%d bytes remain", left)
	}
}

// F2, F24: replicas batch differently and restart at different times.
func TestKeptValuesDependOnlyOnTheEntries(t *testing.T) {
	for seed := range uint64(10) {
		var dumps []string
		for _, commitEvery := range []int{1, 7, 1000} {
			h := keepingHarness(t)
			g := generator{rand.New(rand.NewPCG(seed, 3)), h}
			for i := range 200 {
				c := putOf("large", oneOf(g, 40, 40, 40, 400, largeValueBytes))
				c.ReturnPrevious = g.IntN(2) == 0
				switch g.IntN(20) {
				case 0:
					c = keepValues(oneOf[int64](g, 0, 1, 1))
				case 1:
					c = command.Command{Kind: command.FeedSet, Number: oneOf[int64](g, 0, 1, 1)}
				case 2, 3:
					c = command.Command{Kind: command.FeedTrimValues, Number: 1 + g.Int64N(int64(i+1))}
				}
				h.do(g.command(), c, c)
				if h.now++; i%commitEvery == 0 {
					h.commit()
				}
				if commitEvery == 7 && i%14 == 0 {
					h.machine = NewMachine(7, 0, h.view, h.machine.state, Configuration{})
				}
			}
			h.commit()
			dumps = append(dumps, dump(t, h.view))
		}
		if len(slices.Compact(dumps)) > 1 {
			t.Fatalf("seed %d: the replicas differ", seed)
		}
	}
}

func TestAnEntryKeepsABoundedAmountOfValues(t *testing.T) {
	var o overlay
	w := write{key: []byte("k"), record: keys.Record{Value: bytes.Repeat([]byte("v"), command.MaxValue)}, keepsValue: true}
	for o.mayKeep(&w) && len(o.written) < 100 {
		o.add(w)
	}
	if got := len(o.written) * command.MaxValue; got != maxKeptBytes {
		t.Errorf("%d bytes are kept", got)
	}
	// Only some replicas make a dry run, so it must leave no trace.
	if o.rollback(0); o.keptBytes != 0 {
		t.Errorf("%d bytes count after the rollback", o.keptBytes)
	}
}
