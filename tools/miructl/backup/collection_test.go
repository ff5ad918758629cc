package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// troubled is a cluster whose dumps and loads a test can disturb. Its cuts are its present state.
type troubled struct {
	Sink
	t       *testing.T
	cluster clustertest.Cluster

	mu sync.Mutex
	// dumped sees each piece before the caller, and may replace it with an error.
	dumped func(key string, p client.Piece) error
	// loading stands around each load.
	loading func(key string, p client.Piece, load func() (client.Write, error)) (client.Write, error)
	// singles counts the dumps and loads of one key.
	singles atomic.Int64
}

func newTroubled(t *testing.T) *troubled {
	c := clustertest.New(t)
	return &troubled{Sink: To(c.Client), t: t, cluster: c}
}

func (*troubled) CreateCut(context.Context) (client.Cut, error) {
	return client.Cut{Token: []byte("cut")}, nil
}

func (*troubled) ReleaseCut(context.Context, []byte) error { return nil }

func (c *troubled) Scan(ctx context.Context, r client.Range) iter.Seq2[client.Record, error] {
	r.Cut = nil
	return c.Sink.Scan(ctx, r)
}

func (c *troubled) Dump(ctx context.Context, key []byte, _ client.Source) iter.Seq2[client.Piece, error] {
	c.singles.Add(1)
	return func(yield func(client.Piece, error) bool) {
		for p, err := range c.Sink.Dump(ctx, key, client.Source{}) {
			if err == nil && c.dumped != nil {
				c.mu.Lock()
				err = c.dumped(string(key), p)
				c.mu.Unlock()
			}
			if !yield(p, err) || err != nil {
				return
			}
		}
	}
}

func (c *troubled) Load(ctx context.Context, key []byte, p client.Piece, options ...client.WriteOption) (client.Write, error) {
	c.singles.Add(1)
	load := func() (client.Write, error) { return c.Sink.Load(context.WithoutCancel(ctx), key, p, options...) }
	if c.loading == nil {
		return load()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.loading(string(key), p, load)
}

func (c *troubled) BatchLoad(ctx context.Context, loads ...client.LoadOp) ([]client.Outcome, error) {
	if c.loading == nil {
		return c.Sink.BatchLoad(ctx, loads...)
	}
	outcomes := make([]client.Outcome, len(loads))
	for i, l := range loads {
		outcomes[i].Write, outcomes[i].Err = c.Load(ctx, l.Key, l.Piece, l.Options...)
	}
	return outcomes, nil
}

func (c *troubled) do(args ...any) {
	if err := c.cluster.Redis.Do(context.Background(), args...).Err(); err != nil {
		c.t.Errorf("%.60v: %v", args, err)
	}
}

// filledKeys is how many keys filled has. Its list "large" has three pieces.
const filledKeys = 7

func filled(t *testing.T) *troubled {
	c := newTroubled(t)
	large := []any{"rpush", "large"}
	for i := range 4200 {
		large = append(large, i)
	}
	for _, command := range [][]any{
		large,
		{"set", "a", "1"},
		{"hset", "hash", "f", "\x00\xff"},
		{"sadd", "set", ""},
		{"zadd", "zset", "-inf", "m"},
		{"set", "text", ""},
		{"xadd", "stream", "1-1", "f", "v"},
		{"xgroup", "create", "stream", "g", "0"},
		{"xreadgroup", "group", "g", "c", "streams", "stream", ">"},
		{"expire", "large", 3600},
		{"expire", "hash", 3600},
	} {
		c.do(command...)
	}
	return c
}

// contents describes every key.
func (c *troubled) contents() map[string]string {
	all := map[string]string{}
	for r, err := range c.Sink.Scan(c.t.Context(), client.Range{WithTypes: true}) {
		if err != nil {
			c.t.Fatal(err)
		}
		var d bulk.Digest
		for p := range c.Sink.Dump(c.t.Context(), r.Key, client.Source{}) {
			d.Add(p)
		}
		all[string(r.Key)] = fmt.Sprintf("%q %v %v", r.Value, d, r.Expiry)
	}
	return all
}

func (c *troubled) expectSameAs(other *troubled) {
	c.t.Helper()
	if got, want := c.contents(), other.contents(); !maps.Equal(got, want) {
		c.t.Errorf("the cluster holds %q, want %q", got, want)
	}
}

type savedBackup struct {
	Manifest
	at Location
}

func (c *troubled) backUp(o Options) savedBackup {
	c.t.Helper()
	at := Directory(c.t.TempDir())
	o.PartBytes = 1 << 10
	if _, err := Create(c.t.Context(), c, at, o, new(bulk.Progress)); err != nil {
		c.t.Fatal(err)
	}
	m, err := ReadManifest(c.t.Context(), at)
	if err != nil {
		c.t.Fatal(err)
	}
	return savedBackup{m, at}
}

func (c *troubled) restore(b savedBackup, o RestoreOptions) (Restored, error) {
	return Restore(c.t.Context(), c, b.In(b.at), o, new(bulk.Progress))
}

func (c *troubled) expectRestored(b savedBackup, o RestoreOptions, want Restored) {
	c.t.Helper()
	if got, err := c.restore(b, o); err != nil || got != want {
		c.t.Fatalf("%+v: got %+v, want %+v: %v", o, got, want, err)
	}
}

func TestCollectionsRoundTripDespiteABrokenDump(t *testing.T) {
	from := filled(t)
	from.do("lset", "large", 0, strings.Repeat("fills a part", 100_000))
	for _, cut := range []CutOptions{{}, {From: from}} {
		broken := false
		from.dumped = func(_ string, p client.Piece) error {
			if p.Offset == 0 || !p.Last || broken {
				return nil
			}
			broken = true
			return lost
		}
		b, to := from.backUp(Options{Cut: cut}), newTroubled(t)
		if !broken || b.Format != 2 || b.Keys != filledKeys || b.Collections != 5 || b.Expiring != 2 || len(b.Files) < 2 {
			t.Errorf("broken: %v; %+v", broken, b.Manifest)
		}
		to.expectRestored(b, RestoreOptions{}, Restored{Written: filledKeys})
		to.expectSameAs(from)

		to.do("rpop", "large")
		to.do("set", "hash", "a string")
		to.do("expire", "set", 3600)
		to.expectRestored(b, RestoreOptions{Merge: true}, Restored{Existing: filledKeys})
		to.expectRestored(b, RestoreOptions{Merge: true, Existing: Overwrite}, Restored{Written: filledKeys})
		to.expectSameAs(from)
	}
	if _, m := kept(t, thousand()[:1]); m.Format != 1 {
		t.Errorf("a backup of strings has format %d", m.Format)
	}
}

func TestSmallCollectionsTakeNoCallOfTheirOwn(t *testing.T) {
	slowtest.Skip(t)
	const keys = 600
	from := newTroubled(t)
	for i := range keys / 3 {
		from.do("hset", fmt.Sprint("h", i), "name", i)
		from.do("rpush", fmt.Sprint("l", i), i, "x")
		from.do("expire", fmt.Sprint("l", i), 3600)
		from.do("set", fmt.Sprint("s", i), i)
	}
	b, to := from.backUp(Options{}), newTroubled(t)
	to.expectRestored(b, RestoreOptions{}, Restored{Written: keys})
	to.expectRestored(b, RestoreOptions{Merge: true}, Restored{Existing: keys})
	to.expectRestored(b, RestoreOptions{Merge: true, DryRun: true}, Restored{Existing: keys})
	to.expectSameAs(from)
	if dumps, others := from.singles.Load(), to.singles.Load(); dumps > 0 || others > 0 {
		t.Errorf("the backup made %d calls for single keys, and the restores %d", dumps, others)
	}
}

func TestAMergeKeepsALargeStringAndCompletesAHalfLoadedKey(t *testing.T) {
	b, to := filled(t).backUp(Options{}), newTroubled(t)
	to.do("set", "hash", strings.Repeat("v", 1<<20))
	if _, err := to.Load(t.Context(), []byte("set"), client.Piece{Type: client.TypeSet, Elements: []client.Element{{nil}}}); err != nil {
		t.Fatal(err)
	}
	for _, dryRun := range []bool{true, false} {
		to.expectRestored(b, RestoreOptions{Merge: true, DryRun: dryRun}, Restored{Written: filledKeys - 1, Existing: 1})
	}
}

func TestWithoutACutACollectionIsOfOneMomentOrFailsTheBackup(t *testing.T) {
	from, pops := filled(t), 2
	from.dumped = func(key string, p client.Piece) error {
		if key == "large" && p.Offset == 0 && pops != 0 {
			pops--
			from.do("lpop", "large")
		}
		return nil
	}
	to := newTroubled(t)
	to.expectRestored(from.backUp(Options{}), RestoreOptions{}, Restored{Written: filledKeys})
	to.expectSameAs(from)

	pops = -1
	_, err := Create(t.Context(), from, Directory(t.TempDir()), Options{Patience: time.Millisecond}, new(bulk.Progress))
	if err == nil || !strings.Contains(err.Error(), `"large" is written faster`) {
		t.Error(err)
	}
}

func TestACollectionThatIsDeletedDuringABackupCausesNoWarning(t *testing.T) {
	from := filled(t)
	from.dumped = func(key string, _ client.Piece) error {
		if key == "large" {
			from.do("del", key)
		}
		return nil
	}
	if b := from.backUp(Options{Warn: func(warning string) { t.Error(warning) }}); b.Keys != filledKeys-1 {
		t.Errorf("the backup has %d keys", b.Keys)
	}
}

func TestARestoreThatStoppedInsideACollectionIsResumed(t *testing.T) {
	from, to := filled(t), newTroubled(t)
	b := from.backUp(Options{})
	to.loading = func(_ string, p client.Piece, load func() (client.Write, error)) (client.Write, error) {
		if p.Offset > 0 {
			return client.Write{}, refusalFor(kvpb.Reason_REASON_PERMISSION_DENIED)
		}
		return load()
	}
	if got, err := to.restore(b, RestoreOptions{}); err == nil || got != (Restored{Unknown: 1}) {
		t.Fatalf("%+v, %v", got, err)
	}
	for _, cut := range []CutOptions{{}, {From: to}} {
		var warning string
		o := Options{Cut: cut, Warn: func(w string) { warning = w }, Attachments: Attachments{}, Lacks: func(context.Context) []Lack { return nil }}
		if half := to.backUp(o); half.Keys != 0 || !strings.Contains(warning, `"large"`) || len(o.Attachments.Lacks()) != 1 {
			t.Errorf("a backup of half a collection has %d keys, warns %q, and lacks %v", half.Keys, warning, o.Attachments.Lacks())
		}
	}
	to.loading = nil
	to.expectRestored(b, RestoreOptions{Merge: true, DryRun: true, Existing: Fail}, Restored{Written: filledKeys})
	to.expectRestored(b, RestoreOptions{Merge: true}, Restored{Written: filledKeys})
	to.expectSameAs(from)
}

// The first attempt at each piece gets no answer. It takes effect at once, or after the restore.
func TestEachPieceIsStoredOnceDespiteUnknownOutcomes(t *testing.T) {
	from := filled(t)
	b := from.backUp(Options{})
	for _, delayed := range []bool{false, true} {
		to, first := newTroubled(t), map[string]func() (client.Write, error){}
		to.loading = func(key string, p client.Piece, load func() (client.Write, error)) (client.Write, error) {
			name := fmt.Sprint(key, p.Offset)
			if first[name] != nil {
				return load()
			}
			first[name] = load
			if !delayed {
				load()
			}
			return client.Write{}, lost
		}
		options := RestoreOptions{Existing: map[bool]Existing{false: Fail, true: Overwrite}[delayed]}
		to.expectRestored(b, options, Restored{Written: filledKeys})
		first["large0"]()
		to.expectSameAs(from)
	}
}

func TestAWriteBetweenTwoPiecesEndsARestore(t *testing.T) {
	b, to := filled(t).backUp(Options{}), newTroubled(t)
	to.loading = func(key string, p client.Piece, load func() (client.Write, error)) (client.Write, error) {
		if p.Offset > 0 {
			to.do("set", key, "theirs")
		}
		return load()
	}
	if _, err := to.restore(b, RestoreOptions{}); err == nil || !strings.Contains(err.Error(), "another client") {
		t.Error(err)
	}
}

func TestStringsOnlyLeavesOutTheCollections(t *testing.T) {
	const texts, collections = 2, filledKeys - 2
	from, warning := filled(t), ""
	whole := from.backUp(Options{})
	only := from.backUp(Options{StringsOnly: true, Warn: func(w string) { warning = w }})
	attached, err := only.Check(t.Context(), only.at)
	if err != nil || only.Format != formatOfStrings || attached[StringsAttachment] == nil || !strings.Contains(warning, "lacks 5 collections") {
		t.Errorf("%+v with %q warns %q: %v", only.Manifest, attached, warning, err)
	}
	for _, c := range []struct {
		from    savedBackup
		options RestoreOptions
		leftOut int64
	}{{only, RestoreOptions{}, 0}, {whole, RestoreOptions{StringsOnly: true, Existing: Fail}, collections}} {
		to := holding()
		got, err := Restore(t.Context(), to, c.from.In(c.from.at), c.options, new(bulk.Progress))
		if err != nil || got != (Restored{Written: texts, LeftOut: c.leftOut}) || len(to.held) != texts {
			t.Errorf("%+v: %+v, %v", c.options, got, err)
		}
	}
}

func TestTheLargestElementFitsAndAnExpiredCollectionIsSkipped(t *testing.T) {
	from, to := newTroubled(t), newTroubled(t)
	from.do("hset", "large", strings.Repeat("f", collection.MaxName), strings.Repeat("v", collection.MaxField-collection.MaxName), "other", "1")
	from.do("hset", "large", "value", strings.Repeat("v", collection.MaxValue))
	b := from.backUp(Options{})
	to.expectRestored(b, RestoreOptions{}, Restored{Written: 1})
	to.expectSameAs(from)

	gone := &bulk.CollectionLoad{To: to, Key: []byte("large"), Expiry: time.UnixMilli(1), Done: new(bulk.Progress)}
	if err := gone.Add(t.Context(), client.Piece{}); err != nil || gone.Outcome != bulk.Expired || gone.Touched {
		t.Errorf("%+v, %v", gone, err)
	}
}

func TestMissingOrRepeatedPiecesAreDamage(t *testing.T) {
	piece := func(key string, offset uint64, last bool) *kvpb.Record {
		return recordOfPiece([]byte(key), client.Piece{Type: client.TypeSet, Offset: offset, Last: last, Elements: []client.Element{{nil}}})
	}
	for name, records := range map[string][]*kvpb.Record{
		"no first":    {piece("a", 1, true)},
		"no last":     {piece("a", 0, false)},
		"a gap":       {piece("a", 0, false), piece("a", 2, true)},
		"another key": {piece("a", 0, false), piece("b", 1, true)},
		"twice":       {piece("a", 0, true), piece("a", 0, true)},
	} {
		var order orderChecker
		var err error
		for _, r := range records {
			err = errors.Join(err, order.accept(r))
		}
		if !errors.Is(errors.Join(err, order.end()), ErrDamaged) {
			t.Errorf("%s: accepted", name)
		}
	}
}
