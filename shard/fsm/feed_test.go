package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

func recordingHarness(t rapid.TB) *harness {
	h := newHarness(t)
	h.machine.state.Level, h.now = past.Watch, 1000
	h.applyAlone(command.Command{Kind: command.FeedSet, Number: 1})
	h.commit()
	return h
}

// changesAfter reads the history in small pages, and fails at a gap.
func (h *harness) changesAfter(history History, version uint64) (all []keys.Change, err error) {
	for q := (PageQuery{After: version, Hashes: partition.Whole, MaxBytes: 100}); q.After < history.Version; {
		got, err := ReadPage(h.view, history, q)
		if err != nil {
			return nil, err
		}
		for page := (keys.Page{Bytes: got.Changes}); len(page.Bytes) > 0; {
			var c keys.Change
			if err := page.Next(&c); err != nil || page.Version != version+1 {
				h.t.Fatalf("version %d after %d: %v", page.Version, version, err)
			}
			all, version = append(all, c), page.Version
		}
		if q.After, q.Hint = got.Reached.Version, got.Hint; q.After != version {
			h.t.Fatalf("a page that ends at %d has reached %d", version, q.After)
		}
	}
	return all, nil
}

func putOf(key string, valueBytes int) command.Command {
	return command.Command{Kind: command.Put, Key: []byte(key), Value: bytes.Repeat([]byte("v"), valueBytes)}
}

// F2: replicas batch differently and restart at different times.
func TestTheHistoryDependsOnlyOnTheEntries(t *testing.T) {
	for seed := range uint64(40) {
		var dumps []string
		for _, commitEvery := range []int{1, 7, 1000} {
			h := recordingHarness(t)
			g := generator{rand.New(rand.NewPCG(seed, 1)), h}
			for i := range 300 {
				c := g.command()
				switch g.IntN(40) {
				case 0:
					c = command.Command{Kind: command.FeedSet, Number: oneOf[int64](g, 0, 1, 1)}
				case 1:
					c = command.Command{Kind: command.FeedTrim, Number: 1 + g.Int64N(int64(i/8+1))}
				case 2, 3, 4, 5, 6, 7, 8, 9:
					c = putOf("a", g.IntN(400))
				}
				h.applyAlone(c)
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

// F1, F2: whatever is rolled back or replaced within a batch.
func TestTheChangesAddUpToTheRecords(t *testing.T) {
	for seed := range uint64(100) {
		h := recordingHarness(t)
		g, start := generator{rand.New(rand.NewPCG(seed, 2)), h}, h.machine.state.Version()
		replayed := map[string]string{}
		for range 20 {
			for range 1 + g.IntN(5) {
				h.do(g.command(), g.command())
				h.now++
			}
			h.commit()
			changes, err := h.changesAfter(h.machine.feed.History, start)
			if start += uint64(len(changes)); err != nil || start != h.machine.state.Version() {
				t.Fatalf("seed %d: the changes end at %d of %d: %v", seed, start, h.machine.state.Version(), err)
			}
			for _, c := range changes {
				if replayed[string(c.Key)] = string(c.Value); c.Deleted {
					delete(replayed, string(c.Key))
				}
			}
			for _, key := range []string{"a", "b", "c"} {
				stored, exists, _ := h.view.Get(keys.AppendData(nil, []byte(key)))
				r, _ := keys.ParseRecord(stored)
				if value, ok := replayed[key]; ok != exists || (len(r.Value) <= keys.MaxStoredValue && value != string(r.Value)) {
					t.Fatalf("seed %d: %s is %q (%v), and the changes give %q (%v)", seed, key, r.Value, exists, value, ok)
				}
			}
		}
	}
}

func TestAValueThatItsEntryReplacesIsRecorded(t *testing.T) {
	h := recordingHarness(t)
	start := h.machine.state.Version()
	grow := command.Command{Kind: command.Append, Key: []byte("k"), Value: make([]byte, largeValueBytes)}
	h.do(putOf("k", 32), grow, grow, putOf("k", 33))
	h.commit()
	changes, _ := h.changesAfter(h.machine.feed.History, start)
	var got string
	for _, c := range changes {
		got += fmt.Sprintf("%d/%d ", len(c.Value), c.Length)
	}
	if want := "32/32 0/65568 0/131104 0/33 "; got != want {
		t.Errorf("values and lengths %s, want %s", got, want)
	}
}

// F4, F6: the reader holds a history from before the trim.
func TestAPageReportsATrimmedChange(t *testing.T) {
	h := recordingHarness(t)
	start := h.machine.state.Version()
	for range 100 {
		h.do(putOf(strings.Repeat("k", 200), 1))
		h.now += 10
	}
	h.commit()
	before := h.machine.feed.History
	plan, err := h.machine.PlanTrim(1500, 1<<20)
	if err != nil || plan.OldestMs < 1500 || plan.OldestMs > 1560 {
		t.Fatalf("%+v, %v", plan, err)
	}
	h.do(command.Command{Kind: command.FeedTrim, Number: int64(plan.Below)})
	h.commit()
	floor := h.machine.feed.Floor
	for after := start; after < before.Version; after++ {
		changes, err := h.changesAfter(before, after)
		if gone := after < floor; gone != errors.Is(err, ErrHistoryGone) || (!gone && uint64(len(changes)) != before.Version-after) {
			t.Fatalf("after %d with the floor at %d: %d changes, %v", after, floor, len(changes), err)
		}
	}
	if plan, _ = h.machine.PlanTrim(0, 2000); plan.Below == 0 {
		t.Error("a history above its size is not trimmed")
	}
	h.do(command.Command{Kind: command.FeedSet}, command.Command{Kind: command.FeedTrim, Number: 1000})
	if h.commit(); h.machine.feed.Bytes() != 0 {
		t.Errorf("%d bytes remain", h.machine.feed.Bytes())
	}
}

// BenchmarkRecording applies puts of 100 bytes, one per entry, and counts no time in an engine (F12).
func BenchmarkRecording(b *testing.B) {
	for _, recording := range []bool{false, true} {
		for _, perBatch := range []int{1, 32} {
			b.Run(fmt.Sprintf("recording=%v/batch=%d", recording, perBatch), func(b *testing.B) {
				h := recordingHarness(b)
				h.machine.feed.Recording = recording
				for i := range perBatch {
					h.entry = []*Proposal{{Command: putOf(fmt.Sprintf("key/%012d", i), 100)}}
					h.endEntry()
				}
				run, batch := Run{Entries: h.run.Entries}, &countingBatch{}
				b.ReportAllocs()
				for b.Loop() {
					for i := range run.Entries {
						*run.Entries[i].Index = h.machine.state.Applied.Index + uint64(i+1)
					}
					if err := errors.Join(h.machine.Apply(&run), h.machine.Flush(batch)); err != nil {
						b.Fatal(err)
					}
					h.machine.Committed()
				}
				puts := float64(b.N * perBatch)
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/puts, "ns/put")
				b.ReportMetric(float64(batch.writes)/puts, "writes/put")
				b.ReportMetric(float64(batch.bytes)/puts, "bytes/put")
			})
		}
	}
}

// countingBatch counts puts and drops them.
type countingBatch struct {
	engine.Batch
	writes, bytes int
}

func (b *countingBatch) Journal(engine.JournalKey, [][]byte) {}

func (b *countingBatch) Put(_ engine.Space, key, value []byte) {
	b.writes++
	b.bytes += len(key) + len(value)
}
