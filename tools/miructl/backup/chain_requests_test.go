package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// week is a location with one epoch of many deltas, which it lists in pages as S3 does. It counts the requests.
type week struct {
	Location
	like     Delta
	names    []string // of the epoch, sorted
	damaged  string
	inEpoch  bool
	requests *atomic.Int64
}

const weekEpoch = "term-000001-a"

func newWeek(t *testing.T, last uint64) week {
	w := week{Location: Directory(t.TempDir()), requests: new(atomic.Int64)}
	w.like = Delta{Format: deltaFormat, Cluster: "c1", Positions: [][4]uint64{{0, 1<<32 - 1, 1, 1 << 60}}, AccessRevision: new(uint64(1))}
	for n := uint64(1); n <= last; n++ {
		w.names = append(w.names, fmt.Sprintf("delta-%09d-a-1.part-000001", n), deltaName(n))
	}
	return w
}

func (w week) Sub(string) Location {
	w.inEpoch = true
	return w
}

func (w week) List(_ context.Context, match func(string) bool) (map[string]int64, error) {
	sizes := map[string]int64{weekEpoch: 0}
	if w.inEpoch {
		for _, name := range w.names {
			sizes[name] = 0
		}
	}
	w.requests.Add(int64(1 + len(sizes)/1000))
	maps.DeleteFunc(sizes, func(name string, _ int64) bool { return !match(name) })
	return sizes, nil
}

func (w week) Sizes(_ context.Context, names ...string) (map[string]int64, error) {
	w.requests.Add(1)
	sizes := map[string]int64{}
	for _, name := range names {
		if _, found := slices.BinarySearch(w.names, name); found {
			sizes[name] = 0
		}
	}
	return sizes, nil
}

func (w week) NamesAfter(_ context.Context, after string) ([]string, bool, error) {
	w.requests.Add(1)
	i, _ := slices.BinarySearch(w.names, after+"\x00")
	end := min(i+1000, len(w.names))
	return w.names[i:end], end < len(w.names), nil
}

func (w week) Open(_ context.Context, name string) (io.ReadCloser, error) {
	w.requests.Add(1)
	if _, found := slices.BinarySearch(w.names, name); !found {
		return nil, fs.ErrNotExist
	}
	w.like.Number = numberIn(deltaManifest, name)
	text, err := w.like.encode(weekEpoch)
	if w.damaged != "" && name >= w.damaged {
		text = nil
	}
	return io.NopCloser(strings.NewReader(string(text))), err
}

func TestTheEndsOfALongChainAreFoundInFewRequests(t *testing.T) {
	all := newWeek(t, 64_500)
	for _, last := range []uint64{1, 500, 501, 8691, 8692, 9192, 64_500} {
		w := all
		w.names = all.names[:2*last]
		chains, err := ReadChains(t.Context(), w, nil)
		if err != nil || chains[0].First.Number != 1 || chains[0].Last.Number != last || len(chains[0].Damage) > 0 {
			t.Fatalf("%d deltas: %+v, %v", last, chains, err)
		}
		if n := w.requests.Swap(0); n > 20 {
			t.Errorf("%d deltas took %d requests", last, n)
		}
	}
}

func TestLostFilesDoNotHideTheEndOfALongChain(t *testing.T) {
	w := newWeek(t, 10_000)
	w.names, w.damaged = slices.Delete(w.names, 2*600, 2*9000), deltaName(9400)
	for _, read := range []func(context.Context, Location, Identities) ([]*Chain, error){ReadChains, ListChains} {
		chains, err := read(t.Context(), w, nil)
		if err != nil || chains[0].Last.Number != 9399 || chains[0].damagedEnd == nil {
			t.Fatalf("%+v, %v", chains, err)
		}
	}
	tail := &Tail{At: w, After: Link{Epoch: weekEpoch, Number: 600}}
	if _, err := tail.Next(t.Context()); !errors.Is(err, errMissing) {
		t.Errorf("a tail before the gap: %v", err)
	}
}

func TestASwitchListsOnePageOfDeltasWhileWritesAreRefused(t *testing.T) {
	x, w := newFollowed(t), newWeek(t, 64_500)
	newest, err := NewestDelta(t.Context(), w, "c1")
	if err != nil {
		t.Fatal(err)
	}
	w.requests.Store(0)
	if _, err := AwaitDelta(t.Context(), x.Client, w, newest, 1); err != nil || w.requests.Load() > 3 {
		t.Errorf("the primary took %d requests: %v", w.requests.Load(), err)
	}
	w.requests.Store(0)
	tail := &Tail{At: w, After: newest.link, Final: true}
	if _, err := tail.Next(t.Context()); !errors.Is(err, ErrNoDelta) || w.requests.Load() > 4 {
		t.Errorf("the standby took %d requests: %v", w.requests.Load(), err)
	}
}

// distant is a location in which each file of a delta takes a second.
type distant struct {
	Location
	reads *atomic.Int64
}

func (d distant) Sub(name string) Location { return distant{d.Location.Sub(name), d.reads} }

func (d distant) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if anyDeltaFile.MatchString(name) {
		d.reads.Add(1)
		time.Sleep(time.Second) // the latency, on the fake clock of synctest
	}
	return d.Location.Open(ctx, name)
}

func TestTheFilesOfDeltasAreReadConcurrentlyAndOnce(t *testing.T) {
	const deltas = 8
	x := newFollowed(t)
	f := x.backupProcess(FollowOptions{})
	for i := range 1 + deltas {
		x.do(words("SET", "key", i))
		x.step(f)
	}
	c, reads := x.chains()[0], new(atomic.Int64)
	c.at = distant{x.at, reads}
	waittest.InVirtualTime(t, func(t *testing.T) {
		for name, read := range map[string]func() error{
			"a verification": func() error { return c.Verify(t.Context(), new(bulk.Progress)) },
			"a restore": func() error {
				p, err := c.Point(t.Context(), c.Last.Number)
				if err != nil {
					return err
				}
				defer p.Close()
				return p.verify(t.Context(), new(bulk.Progress), func(*kvpb.Record) {})
			},
		} {
			began := time.Now()
			err := read()
			if trips, n := time.Since(began).Seconds(), reads.Swap(0); err != nil || trips != 2 || n != 1+2*deltas {
				t.Errorf("%s took %v round trips for %d requests: %v", name, trips, n, err)
			}
		}
	})
}

// counted records each request to a location and those below it, and how deep its directory lies.
type counted struct {
	Location
	depth    int
	requests *[]string
}

func (c counted) note(verb string) { *c.requests = append(*c.requests, fmt.Sprint(verb, c.depth)) }

func (c counted) Sub(name string) Location {
	return counted{c.Location.Sub(name), c.depth + 1, c.requests}
}

func (c counted) List(ctx context.Context, match func(string) bool) (map[string]int64, error) {
	c.note("list")
	return c.Location.List(ctx, match)
}

func (c counted) Sizes(ctx context.Context, names ...string) (map[string]int64, error) {
	if len(names) > 0 {
		c.note("sizes")
	}
	return c.Location.Sizes(ctx, names...)
}

func (c counted) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	c.note("read")
	return c.Location.Open(ctx, name)
}

func (c counted) WriteFile(ctx context.Context, name string, data []byte) error {
	c.note("write")
	return c.Location.WriteFile(ctx, name, data)
}

func TestADeltaIsCheckedWithoutAListingOfItsEpoch(t *testing.T) {
	x := newFollowed(t)
	f := x.backupProcess(FollowOptions{Options: Options{PartBytes: 1}})
	x.step(f)
	f.maintenance.checkAfter = Latest
	var requests []string
	f.to = counted{Location: x.at, requests: &requests}
	x.step(f)
	x.do(words("MSET", "a", 1, "b", 2, "c", 3))
	x.step(f)
	const idle, withFiles = "list0 write1 list0 sizes1", "list0 sizes1 write1 list0 sizes1"
	if got := strings.Join(requests, " "); got != idle+" "+withFiles {
		t.Errorf("two deltas took %s", got)
	}
}
