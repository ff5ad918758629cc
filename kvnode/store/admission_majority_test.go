package store

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// A listing compares a range of listedRecords large values, and puts a key. It takes the leader listingTime.
const (
	listedPrefix                    = greedyPrefix
	listedRecords, listedValueBytes = 10, 512 << 10
	listingTime                     = 30 * time.Millisecond
)

// slowReads is an engine whose iterators take time by the bytes that they read.
type slowReads struct {
	engine.Engine
	slowdown  atomic.Int64 // relative to the leader
	readBytes atomic.Int64
}

func (e *slowReads) View(space engine.Space) (engine.View, error) {
	v, err := e.Engine.View(space)
	return slowReadsView{v, e}, err
}

func (e *slowReads) listings() int64 { return e.readBytes.Load() / (listedRecords * listedValueBytes) }

type slowReadsView struct {
	engine.View
	engine *slowReads
}

func (v slowReadsView) Iterate(lower, upper []byte) (engine.Iterator, error) {
	it, err := v.View.Iterate(lower, upper)
	return slowReadsIterator{it, v.engine}, err
}

type slowReadsIterator struct {
	engine.Iterator
	engine *slowReads
}

func (it slowReadsIterator) Value() []byte {
	value := it.Iterator.Value()
	if len(value) >= listedValueBytes {
		<-time.After(time.Duration(it.engine.slowdown.Load()) * listingTime / listedRecords)
		it.engine.readBytes.Add(listedValueBytes)
	}
	return value
}

// listingRig is a shard with the default ticks and syncs, whose followers are slower than its leader by given factors.
type listingRig struct {
	*cluster
	at        ident.StoreID // the leader
	own       *slowReads
	followers []*slowReads
	listed    *kvpb.RangeCondition
}

func newListingRig(t *testing.T, slowdowns ...int64) *listingRig {
	engines := map[ident.StoreID]*slowReads{}
	x := &listingRig{listed: &kvpb.RangeCondition{Prefix: []byte(listedPrefix)}}
	x.cluster = newClusterWith(t, 1, func(c *cluster) {
		c.fileBytes, c.budgetBytes = 4<<20, 128<<20
		c.config = func(config *Config) {
			engines[config.Store] = &slowReads{Engine: config.Engine}
			config.Engine, config.Sync, config.TickEvery, config.Metrics = engines[config.Store], SyncAlways, 0, prometheus.NewRegistry()
		}
	})
	x.ask(1, x.listing())
	for i := range listedRecords {
		key := fmt.Sprint(listedPrefix, i)
		put := x.ask(1, putCall(key, strings.Repeat("v", listedValueBytes))).GetPut()
		x.listed.Records = append(x.listed.Records, &kvpb.KeyVersion{Key: []byte(key), Version: put.GetVersion()})
	}
	x.at = x.leader()
	x.own = engines[x.at]
	x.own.slowdown.Store(1)
	delete(engines, x.at)
	for _, e := range engines {
		e.slowdown.Store(slowdowns[len(x.followers)])
		x.followers = append(x.followers, e)
	}
	t.Cleanup(x.speedUp)
	return x
}

func (x *listingRig) speedUp() {
	for _, e := range x.followers {
		e.slowdown.Store(0)
	}
}

func (x *listingRig) listing() *kvpb.Request {
	return comparison(x.listed, puts("__ns:files__:1:index").ThenOps...)
}

func comparison(r *kvpb.RangeCondition, then ...*kvpb.TxnOp) *kvpb.Request {
	txn := &kvpb.TxnRequest{Compare: []*kvpb.Compare{{Range: r}}, ThenOps: then}
	return &kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Txn: txn}}}
}

func (x *listingRig) send(call *kvpb.Request) {
	if got := x.call(x.at, 1, call); got.GetError() != nil {
		x.t.Errorf("refused: %v", got.GetError())
		<-time.After(time.Second)
	}
}

// backlog is the number of listings that the leader has applied, and no majority.
func (x *listingRig) backlog() int64 {
	return x.own.listings() - max(x.followers[0].listings(), x.followers[1].listings())
}

// overdraw sends a listing, and lets its bill age until the next one must wait.
func (x *listingRig) overdraw() {
	x.send(x.listing())
	<-time.After((graceTicks + 1) * x.stores[x.at].config.TickEvery)
}

func TestCostlyWorkEntersTheLogNoFasterThanAMajorityAppliesIt(t *testing.T) {
	for _, clients := range []int{1, 20} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			x := newListingRig(t, 10, 12)
			x.send(x.listing())
			end := time.Now().Add(5 * time.Second)
			var listers sync.WaitGroup
			for range clients {
				listers.Go(func() {
					for time.Now().Before(end) {
						x.send(x.listing())
					}
				})
			}
			backlog, longest := int64(0), time.Duration(0)
			for range time.Tick(20 * time.Millisecond) {
				began := time.Now()
				if !began.Before(end) {
					break
				}
				x.send(putCall("__ns:files__:1:k", "v"))
				x.send(comparison(&kvpb.RangeCondition{Prefix: []byte("__ns:shop__:0:")}))
				backlog, longest = max(backlog, x.backlog()), max(longest, time.Since(began))
			}
			listers.Wait()
			if backlog > 5 || longest > 8*listingTime {
				t.Errorf("%d clients: the majority was %d listings behind, and two small writes waited %v", clients, backlog, longest)
			}
			if done := x.own.listings(); done < 12 {
				t.Errorf("%d clients: %d listings ended, and a follower can apply 16", clients, done)
			}
		})
	}
}

func TestOnlyTheLeaderWalksTheRangeOfATransactionThatWritesNothing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newListingRig(t, 1, 1)
		if got := x.call(x.at, 1, comparison(x.listed)); !got.GetLargeTxn().GetTxn().GetSucceeded() {
			t.Fatalf("got %v", got)
		}
		x.eventually("all replicas have applied the entry and quiesced", func() bool { return x.quiescedCount() == 3 })
		if own, others := x.own.listings(), x.followers[0].listings()+x.followers[1].listings(); own != 1 || others != 0 {
			t.Errorf("the leader has walked the range %d times, and its followers %d times", own, others)
		}
	})
}

func TestASlowMinorityDoesNotSlowCostlyWork(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newListingRig(t, 1, 100)
		for range 20 { // earns the credit
			x.send(x.listing())
		}
		before := x.counted("paced_writes_total")
		for range 100 {
			x.send(x.listing())
		}
		if waited := x.counted("paced_writes_total") - before; waited > 0 {
			t.Errorf("%v of 100 listings have waited", waited)
		}
	})
}

func TestRefusalsNameTheWorkThatFollowersHaveYetToApply(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newListingRig(t, 100, 100)
		x.overdraw()
		hurried := x.listing()
		hurried.TimeoutMs = 500
		if d := x.call(x.at, 1, hurried).GetError(); d.GetReason() != reasonBusy || !strings.Contains(d.Message, "yet to apply") {
			t.Errorf("a listing at its deadline gets %v", d)
		}
		var d *kvpb.ErrorDetail
		x.eventually("the followers are too far behind", func() bool {
			d = x.call(x.at, 1, putCall("k", "v")).GetError()
			return d != nil
		})
		if !strings.Contains(d.Message, "behind in applying") {
			t.Errorf("a put gets %v", d)
		}
	})
}

func TestAWriteStopsWaitingForFollowersWhenItsLeaderStepsDown(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newListingRig(t, 100, 100)
		x.overdraw()
		x.isolate(x.at)
		patient := x.listing()
		patient.TimeoutMs = 10_000
		if d := x.call(x.at, 1, patient).GetError(); d.GetKind() != kvpb.Kind_KIND_REFUSED || d.Reason != kvpb.Reason_REASON_NOT_LEADER {
			t.Errorf("the waiting listing gets %v", d)
		}
	})
}

func TestAShardQuiescesAfterCostlyWork(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newListingRig(t, 2, 2)
		x.overdraw()
		x.send(x.listing())
		x.eventually("all replicas are quiesced", func() bool { return x.quiescedCount() == 3 })
		x.send(x.listing())
	})
}
