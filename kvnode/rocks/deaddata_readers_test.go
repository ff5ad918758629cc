package rocks

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/write"
)

// The store's live keys are, in order, a string in chunks, a plain one, the deleted keys, and another plain one.
const chunkedKey, keyBefore, keyAfter = "a", "b", "~"

// readsOfClients lists every use of an iterator by the store's readers.
var readsOfClients = map[string]struct {
	send      func(*readerRig)
	passesAll bool
}{
	"a scan": {func(x *readerRig) { x.scan(&kvpb.ScanPageRequest{Start: []byte(keyBefore)}, keyBefore, keyAfter) }, true},
	"a reverse scan": {func(x *readerRig) {
		x.scan(&kvpb.ScanPageRequest{Start: []byte(keyBefore), Reverse: true}, keyAfter, keyBefore)
	}, true},
	"a scan over chunks":   {func(x *readerRig) { x.scan(&kvpb.ScanPageRequest{}, chunkedKey, keyBefore, keyAfter) }, true},
	"a page of two shards": {(*readerRig).readMergedPage, false},
	"a get from a cut":     {(*readerRig).getAbsentKeyFromCut, false},
}

// readerRig is a store on RocksDB that leads two shards, and runs on the test's goroutine. A reader looks at the clock
// where it can end its page, so each look ends a lap of the meter. Only work on dead data takes time.
type readerRig struct {
	*store.Store
	t     *testing.T
	meter *workMeter
	nowMs uint64
}

type noNetwork struct{}

func (noNetwork) Send(ident.StoreID, []transport.Envelope) int { return 0 }
func (noNetwork) AwaitSenders()                                {}

func newReaderRig(t *testing.T, dead deadData) *readerRig {
	e, err := openWithoutLoops(Config{Dir: t.TempDir(), SpareFamilies: 2, DataLower: []byte("d"), DataUpper: []byte("e")})
	check(t, err)
	t.Cleanup(func() { check(t, e.Close()) })
	x := &readerRig{t: t, nowMs: rigNowMs}
	x.open(e)
	for shard := range uint64(2) {
		x.Execute(&pdpb.Order{Shard: &metapb.Shard{Id: shard + 1, Version: 1}, Step: &pdpb.Order_Reserve{}})
	}
	x.runUntilIdle()
	for _, r := range x.Report() {
		formation := &metapb.Formation{Generation: 1, Level: uint32(level.Oldest), Members: []*metapb.Peer{{Id: r.Peer, Store: 1}}}
		x.Execute(&pdpb.Order{Shard: &metapb.Shard{Id: r.Shard, Version: 1, Generation: 1, Formation: formation}, Step: &pdpb.Order_Form{}})
	}
	x.NoteClusterLevel(level.Newest)
	for range 40 {
		x.StepDriver().Tick()
		x.runUntilIdle()
	}
	x.call((&write.Write{Op: command.SetRange, Key: []byte(chunkedKey), Value: make([]byte, 400_000)}).Request())
	x.call((&write.Write{Op: command.Put, Key: []byte(keyBefore)}).Request())
	x.call((&write.Write{Op: command.Put, Key: []byte(keyAfter)}).Request())
	for _, f := range e.spaces {
		if _, found, _ := f.Get(keys.AppendData(nil, []byte(keyBefore))); found {
			dead.store(t, f, keys.AppendData(nil, []byte(deadTag)))
		}
	}
	return x
}

func (x *readerRig) open(e *Engine) {
	t, dir := x.t, x.t.TempDir()
	local, err := localspace.Open(e, localspace.Start{OSBoot: "boot", Random: rand.Uint64})
	check(t, err)
	t.Cleanup(local.Close)
	check(t, local.Admit(7, 1))
	files, err := segment.Open(segment.Options{
		Path: dir, Boot: 1, Workers: 1, BudgetBytes: 32 << 20, Owner: segment.Owner{Cluster: 7, Store: 1, OSBoot: "boot"},
	})
	check(t, err)
	t.Cleanup(func() { check(t, files.Close()) })
	config := store.Config{
		Cluster: 7, Store: 1, Boot: 1, Local: local, Engine: e, Network: noNetwork{}, Segments: files, LogDir: dir, Workers: 1, Readers: 1,
		Permit:       func([]ident.StoreID) bool { return true },
		BeforeCreate: func(ident.ShardID, uint32) error { return nil },
		Fault:        func(err error) { x.t.Error(err) },
		PeerLevel:    func(ident.StoreID) level.Level { return level.Newest },
	}
	config.Raft.Clock = func() uint64 {
		if x.meter != nil && x.meter.lap().tombstones > 0 {
			x.nowMs += 100
		}
		return x.nowMs
	}
	x.Store, err = store.Open(config)
	check(t, err)
	t.Cleanup(func() {
		x.meter = nil
		check(t, x.Close())
	})
}

func (x *readerRig) runUntilIdle() {
	d := x.StepDriver()
	for busy := true; busy; {
		busy = d.Work(0) || d.Record() || d.Apply(0) || d.Read() || d.SyncResponses()
	}
}

func (x *readerRig) call(call *kvpb.Request) (response *kvpb.Response) {
	call.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
	x.Submit(&store.Request{Call: call, Respond: func(_ *store.Request, r *kvpb.Response) { response = r }})
	x.runUntilIdle()
	if response == nil || response.GetError() != nil {
		x.t.Fatalf("%.200s: got %v", call.String(), response)
	}
	return response
}

func (x *readerRig) page(ask *kvpb.ScanPageRequest) *kvpb.ScanPageResponse {
	return x.call(&kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: ask}}).GetScanPage()
}

func (x *readerRig) scan(ask *kvpb.ScanPageRequest, want ...string) {
	var got []string
	pages := 0
	for more := true; more; pages++ {
		page := x.page(ask)
		for _, record := range page.Records {
			got = append(got, string(record.Key))
		}
		more = page.More
		if ask.Reverse {
			ask.End = page.Last
		} else {
			ask.Start = append(page.Last, 0)
		}
	}
	if !slices.Equal(got, want) || pages < 2 {
		x.t.Errorf("%d pages have the keys %s", pages, strings.Join(got, " "))
	}
}

func (x *readerRig) readMergedPage() {
	others := &kvpb.Targets{Shards: []uint64{2}, Generations: []uint32{1}, Versions: []uint64{1}}
	if page := x.page(&kvpb.ScanPageRequest{Start: []byte(deadTag), Others: others}); !slices.Contains(page.LeftOut, 1) {
		x.t.Errorf("the page does not leave the slow shard out: %v", page)
	}
}

func (x *readerRig) getAbsentKeyFromCut() {
	step := func(step kvpb.CutStep) uint64 {
		return x.call(&kvpb.Request{Call: &kvpb.Request_CutStep{CutStep: &kvpb.CutStepRequest{Cut: 7, Step: step}}}).GetCutStep().Index
	}
	step(kvpb.CutStep_CUT_STEP_DRAIN)
	index := step(kvpb.CutStep_CUT_STEP_PIN)
	step(kvpb.CutStep_CUT_STEP_CONFIRM)
	get := &kvpb.GetRequest{Key: []byte(deadTag), Op: collection.AppendOp(nil, &collection.Op{Code: collection.HVals})}
	x.call(&kvpb.Request{Call: &kvpb.Request_PinGet{PinGet: &kvpb.PinGetRequest{Cut: 7, Index: index, Get: get}}})
	step(kvpb.CutStep_CUT_STEP_RELEASE)
}
