package store

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/work"
)

func (x *txnRig) extraWork() work.Units { return work.Units(x.Report()[0].ExtraWork) }

func TestWorkIsReportedForItsShardAndNamespaceUntilItHasPassed(t *testing.T) {
	x := newTxnRig(t)
	x.must(putCall(inCache("k"), "v"))
	x.must(getCall(inCache("k")))
	if extra, all := x.extraWork(), x.NamespaceWork(); extra != 0 || len(all) != 0 {
		t.Errorf("small calls have the extra work %d, and %v", extra, all)
	}
	x.must(batchOfPuts(inCache("k"), 1000, 0))
	var page work.Units
	for range 40 {
		before := x.extraWork()
		page = work.Units(x.must(pageCall(inCache("k"), inCache("l"))).Work)
		if added := x.extraWork() - before; added != page {
			t.Fatalf("a page of %d adds %d to its shard", page, added)
		}
		x.pass(time.Second)
		x.NamespaceWork()
	}
	all := x.NamespaceWork()
	if len(all) != 1 || all[0].Name != "cache" || math.Abs(float64(all[0].ExtraUnitsPerSecond)/page.Requests()-1) > 0.1 {
		t.Errorf("a page of %.0f request units in each second gives %v", page.Requests(), all)
	}
	x.pass(workAverageSeconds * time.Second)
	if all := x.NamespaceWork(); len(all) != 0 {
		t.Errorf("an idle namespace stays: %v", all)
	}
}

func TestTheRemovalOfExpiredKeysIsWorkOfTheirNamespace(t *testing.T) {
	x := newTxnRig(t)
	x.must(batchOfPuts(inCache("k"), 1000, 15_000))
	x.pass(workAverageSeconds * time.Second)
	x.NamespaceWork()
	before := x.extraWork()
	x.pass(workAverageSeconds * time.Second)
	added, all := x.extraWork()-before, x.NamespaceWork()
	if added < 900*work.Key || work.Units(x.meter.extra[forUpkeep].Load()) != added || len(all) != 1 {
		t.Errorf("the expiry adds %d to the shard, and the namespaces have %v", added, all)
	}
}

func TestAMergedPageIsWorkOfTheShardsThatHaveItsRows(t *testing.T) {
	busy, idle := &replicaHandle{}, &replicaHandle{}
	page := mergedPage{shards: []pageShard{{replica: idle, included: true}, {replica: busy, included: true, rows: 998}, {}}}
	page.divideWork(1001)
	if b, i := busy.work.extra.Load(), idle.work.extra.Load(); b != 999 || i != 1 {
		t.Errorf("the shard with the rows has %d, and the other %d", b, i)
	}
}

func TestEachOfAThousandNamespacesHasItsOwnWork(t *testing.T) {
	const namespaces = 1000
	x := newTxnRig(t)
	x.NamespaceWork()
	for i := range 2 * namespaces {
		x.meter.namespaces.add(keyspace.Namespace{Name: fmt.Sprint("tenant-", i%namespaces)}.Prefix(), 5*work.Request)
	}
	rates := map[string]float32{}
	for _, n := range x.NamespaceWork() {
		rates[n.Name] += n.ExtraUnitsPerSecond
	}
	for i := range namespaces {
		if name := fmt.Sprint("tenant-", i); rates[name] != 1 {
			t.Fatalf("%s has %v request units per second, want 1", name, rates[name])
		}
	}
}
