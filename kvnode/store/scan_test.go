package store

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// mergedCall asks for a page of its target and of some others in their first epoch.
func mergedCall(ask *kvpb.ScanPageRequest, others ...uint64) *kvpb.Request {
	ask.Others = &kvpb.Targets{
		Shards: others, Generations: slices.Repeat([]uint32{1}, len(others)), Versions: slices.Repeat([]uint64{1}, len(others)),
	}
	return &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: ask}}
}

// describePage lists the keys of a page, and its other fields if they are set.
func describePage(r *kvpb.Response) string {
	page := r.GetScanPage()
	if page == nil {
		return r.String()
	}
	var words []string
	for _, record := range page.Records {
		words = append(words, string(record.Key))
	}
	if page.More {
		words = append(words, "more after "+string(page.Last))
	}
	if len(page.LeftOut) > 0 {
		words = append(words, fmt.Sprint("without ", page.LeftOut))
	}
	if !page.Merged {
		words = append(words, "single")
	}
	return strings.Join(words, " ")
}

// newScanRig leads three shards, which hold a and d, b and e, c and f.
func newScanRig(t *testing.T, changes ...func(*Config)) *txnRig {
	x := newRigAt(t, level.Oldest, 3, changes...)
	for i, key := range strings.Split("abcdef", "") {
		x.put(i%3+1, key, 1)
	}
	x.settle()
	return x
}

func (x *txnRig) wantPage(call *kvpb.Request, want string) {
	x.t.Helper()
	if got := describePage(x.must(call)); got != want {
		x.t.Errorf("%v: got %q, want %q", call.GetScanPage(), got, want)
	}
}

func TestAMergedPageHasTheRecordsOfAllItsShards(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newScanRig(t)
		x.wantPage(mergedCall(&kvpb.ScanPageRequest{FirstOfAll: true}, 2, 3, 9), "a b c d e f without [9]")
		x.wantPage(mergedCall(&kvpb.ScanPageRequest{Start: []byte("b"), Limit: 3}, 2, 3), "b c d more after d")
		x.wantPage(mergedCall(&kvpb.ScanPageRequest{End: []byte("f"), Reverse: true}, 3), "d c a")
		x.wantPage(mergedCall(&kvpb.ScanPageRequest{MaxBytes: 1}, 2, 3), "a more after a")
		x.wantPage(mergedCall(&kvpb.ScanPageRequest{Stale: &kvpb.Stale{MaxAgeMs: 1000}}, 2), "a b d e")
		if x.FirstScanPages() != 3 || x.inFlight.Load() != 0 {
			t.Errorf("%d first pages, %d bytes in flight", x.FirstScanPages(), x.inFlight.Load())
		}
	})
}

func TestInvalidOthersAreIgnored(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newScanRig(t)
		uneven := mergedCall(&kvpb.ScanPageRequest{}, 2, 3)
		uneven.GetScanPage().Others.Versions = nil
		for _, call := range []*kvpb.Request{uneven, mergedCall(&kvpb.ScanPageRequest{}, 1, 2), mergedCall(&kvpb.ScanPageRequest{}, 2, 2)} {
			x.wantPage(call, "a d single")
		}
	})
}

func TestAMergedPageLeavesOutAnotherEpoch(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		call := mergedCall(&kvpb.ScanPageRequest{}, 2, 3)
		others := call.GetScanPage().Others
		others.Generations[0], others.Versions[1] = 2, 2
		newScanRig(t).wantPage(call, "a d without [2 3]")
	})
}

func TestAMergedPageLeavesOutALockedRange(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newScanRig(t)
		x.prepare(1, "d")
		x.wantPage(mergedCall(&kvpb.ScanPageRequest{}, 2), "b e without [1]")
		x.wantPage(mergedCall(&kvpb.ScanPageRequest{End: []byte("d")}, 2), "a b")
	})
}

func TestAMergedPageLeavesOutAShardThatHasEnded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newScanRig(t)
		x.workers[0].replicas[2].end.Store(&shardEnd{})
		x.wantPage(mergedCall(&kvpb.ScanPageRequest{}, 2), "a d without [2]")
	})
}

func TestAMergedPageLeavesOutAShardWithAnUndecidedExpiry(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newScanRig(t)
		put := putCall("d", "v")
		put.GetPut().Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: 10}}
		x.must(put)
		x.nowMs += 20
		x.wantPage(mergedCall(&kvpb.ScanPageRequest{}, 2), "b e without [1]")
		x.wantPage(pageCall("", ""), "a single")
		x.wantPage(mergedCall(&kvpb.ScanPageRequest{}, 2), "a b e")
	})
}

func TestAMergedPageOpensNoMoreIteratorsWhileTheCacheIsFull(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		x := newScanRig(t, func(c *Config) { c.CacheFull = func() bool { return true } })
		x.wantPage(mergedCall(&kvpb.ScanPageRequest{}, 2, 3), "a d without [2 3]")
	})
}

// withOneLeader returns a cluster of four shards, of which one store leads at least two. Each holds
// its ID as a key.
func withOneLeader(t *testing.T, change func(*cluster)) (c *cluster, leader ident.StoreID) {
	c = newClusterWith(t, 4, change)
	for id := range uint64(4) {
		c.ask(id+1, putCall(fmt.Sprint(id+1), "v"))
	}
	c.eventually("a store leads two shards", func() bool {
		leader = leader%3 + 1
		return len(c.ledBy(leader)) >= 2
	})
	return c, leader
}

func (c *cluster) ledBy(id ident.StoreID) (shards []uint64) {
	for _, r := range c.stores[id].Report() {
		if r.Leader == r.Peer {
			shards = append(shards, r.Shard)
		}
	}
	slices.Sort(shards)
	return shards
}

// scanLed asks a store for all shards that it leads. The page is nil after a refusal.
func (c *cluster) scanLed(id ident.StoreID) (led []uint64, page *kvpb.ScanPageResponse) {
	if led = c.ledBy(id); len(led) < 2 {
		return led, nil
	}
	return led, c.call(id, led[0], mergedCall(&kvpb.ScanPageRequest{}, led[1:]...)).GetScanPage()
}

func TestMergedPagesLetTheirGroupsQuiesce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, _ := withOneLeader(t, nil)
		c.eventually("a store serves all its shards while they are quiesced", func() bool {
			for id, s := range c.stores {
				led, page := c.scanLed(id)
				if page.GetMerged() && len(page.Records) == len(led) && s.quiescedCount.Load() == 4 {
					return true
				}
			}
			return false
		})
	})
}

func TestAnIsolatedLeaderLeavesOutAllShards(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, leader := withOneLeader(t, nil)
		c.isolate(leader)
		if _, page := c.scanLed(leader); len(page.GetRecords()) > 0 {
			t.Errorf("got %v", page)
		}
	})
}

func TestAStoreThatStopsAnswersItsMergedPages(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, leader := withOneLeader(t, nil)
		c.isolate(leader)
		answered := make(chan *kvpb.Response, 4)
		for id := range uint64(4) {
			call := mergedCall(&kvpb.ScanPageRequest{}, slices.Delete([]uint64{1, 2, 3, 4}, int(id), int(id)+1)...)
			call.Target = &kvpb.Target{Shard: id + 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
			c.stores[leader].Submit(&Request{Call: call, Respond: func(_ *Request, r *kvpb.Response) { answered <- r }})
		}
		c.eventually("a follower has refused", func() bool { return len(answered) > 0 || len(c.ledBy(leader)) == 4 })
		if err := c.stop(leader).Close(); err != nil || len(answered) != 4 {
			t.Errorf("%d responses; closing the engine: %v", len(answered), err)
		}
	})
}
