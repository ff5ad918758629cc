package store

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/write"
)

// A step of divided writes commits at least stepBytes, and other entries commit less.
const stepBytes = 8 << 10

// countedSteps is an engine that counts the bytes of large commits, and may be slow at them.
type countedSteps struct {
	engine.Engine
	bytes, nsPerByte atomic.Int64
}

func (e *countedSteps) Commit(b engine.Batch, sync bool) error {
	if size := int64(b.Size()); size >= stepBytes {
		<-time.After(time.Millisecond + time.Duration(size*e.nsPerByte.Load()))
		e.bytes.Add(size)
	}
	return e.Engine.Commit(b, sync)
}

// stepsRig is a shard with an etcd, whose responses wait for a majority. The etcd has leasedKeys keys on one lease.
type stepsRig struct {
	*cluster
	at        ident.StoreID // the leader
	own       *countedSteps
	followers map[ident.StoreID]*countedSteps
}

const leasedKeys, leaseSeconds = 16 << 10, 100

func newStepsRig(t *testing.T) *stepsRig {
	x := &stepsRig{followers: map[ident.StoreID]*countedSteps{}}
	x.cluster = newClusterWith(t, 1, func(c *cluster) {
		c.workers, c.level, c.fileBytes, c.budgetBytes = 1, level.Newest, 16<<20, 512<<20
		c.config = func(config *Config) {
			x.followers[config.Store] = &countedSteps{Engine: config.Engine}
			config.Engine, config.Sync, config.TickEvery, config.Metrics = x.followers[config.Store], SyncAlways, 0, prometheus.NewRegistry()
		}
	})
	x.run(etcd.Command{Kind: etcd.Create})
	x.run(etcd.Command{Kind: etcd.Grant, Lease: 1, TTL: leaseSeconds})
	for first := 0; first < leasedKeys; first += 128 {
		var puts etcd.Txn
		for i := range 128 {
			puts.Then = append(puts.Then, etcd.Op{Kind: etcd.Put, Span: etcd.Span{Key: fmt.Append(nil, "k", first+i)}, Lease: 1})
		}
		x.run(etcd.Command{Kind: etcd.Transact, Txn: puts})
	}
	<-time.After(time.Second)
	x.at = x.leader()
	for _, e := range x.followers {
		e.bytes.Store(0)
	}
	x.own = x.followers[x.at]
	delete(x.followers, x.at)
	return x
}

func (x *stepsRig) run(c etcd.Command) etcd.Outcome {
	response := x.ask(1, write.Etcd(etcd.Prefix(keyspace.EtcdPrefix("files")).Head(), c.Encode(), 0))
	out, err := etcd.DecodeOutcome(response.GetGeneric().GetText())
	if err != nil || (out.Refusal != 0 && out.Refusal != etcd.Unfinished) {
		x.t.Fatalf("got %v, %v", out.Refusal, err)
	}
	return out
}

// backlog returns the bytes of steps that the leader has applied, and a majority has not.
func (x *stepsRig) backlog() int64 {
	var applied int64
	for _, e := range x.followers {
		applied = max(applied, e.bytes.Load())
	}
	return x.own.bytes.Load() - applied
}

func (x *stepsRig) readQuietly() *kvpb.Response { return x.call(x.at, 1, getCall(quietPrefix)) }

func TestAnExpiryIsNoFasterThanAMajority(t *testing.T) {
	for _, oneIsDead := range []bool{false, true} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			x := newStepsRig(t)
			for id, e := range x.followers {
				e.nsPerByte.Store(500)
				if oneIsDead {
					x.isolate(id)
					oneIsDead = false
				}
			}
			<-time.After((leaseSeconds - 10) * time.Second)
			x.readQuietly()
			var backlog int64
			for range 3000 {
				<-time.After(10 * time.Millisecond)
				backlog = max(backlog, x.backlog())
			}
			if all := x.own.bytes.Load(); all == 0 || backlog > all/8 || x.run(etcd.Command{Kind: etcd.Nothing}).Pending {
				t.Errorf("the expiry has written %d bytes, and the majority was %d behind", all, backlog)
			}
		})
	}
}

func TestAUserDoesNotRestBetweenTheStepsOfDividedWork(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newStepsRig(t)
		x.readQuietly()
		deletion := etcd.Txn{Then: []etcd.Op{{Kind: etcd.Delete, Span: etcd.Span{Key: []byte("k"), End: []byte("l")}}}}
		out := etcd.Outcome{Refusal: etcd.Unfinished}
		for out.Refusal == etcd.Unfinished {
			out = x.run(etcd.Command{Kind: etcd.Transact, Txn: deletion})
		}
		before, steps := x.counted("paced_writes_total"), 0
		for ; out.Pending; steps++ {
			out = x.run(etcd.Command{Kind: etcd.Nothing})
		}
		if waited := x.counted("paced_writes_total") - before; waited > 0 || steps < 10 {
			t.Errorf("%v of %d steps have waited", waited, steps)
		}
	})
}

func TestAFlushIsNoFasterThanAMajority(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newStepsRig(t)
		for _, e := range x.followers {
			e.nsPerByte.Store(2000)
		}
		x.readQuietly()
		all, attempt := keyspace.WithPrefix(keyspace.EtcdPrefix("files")), attemptAt(1, uint64(time.Now().UnixMilli()))
		flush := prepareCall(attempt, &kvpb.TxnRequest{Compare: []*kvpb.Compare{{Range: &kvpb.RangeCondition{Start: all.Start, End: all.End}}}})
		flush.GetTxnPrepare().Flush = true
		if d := x.ask(1, flush).GetError(); d != nil {
			t.Fatal(d)
		}
		finished, before := make(chan *kvpb.Response), work.Units(x.stores[x.at].meter.extra[forWrites].Load())
		go func() { finished <- x.ask(1, finishCall(attempt, true)) }()
		for backlog := int64(0); ; backlog = max(backlog, x.backlog()) {
			select {
			case <-time.After(10 * time.Millisecond):
			case response := <-finished:
				if all := x.own.bytes.Load(); response.GetError() != nil || all == 0 || backlog > all/8 {
					t.Errorf("the flush has written %d bytes, and the majority was %d behind: %v", all, backlog, response)
				}
				if counted := work.Units(x.stores[x.at].meter.extra[forWrites].Load()) - before; counted < leasedKeys*work.Key {
					t.Errorf("the removal of %d keys counts as %v request units", leasedKeys, counted.Requests())
				}
				return
			}
		}
	})
}
