package store

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

const (
	cachePrefix   = "{__ns:cache__}"
	cacheRevision = 5
)

func inCache(name string) string { return cachePrefix + "0:" + name }

// evictCall only reports if keys is negative.
func evictCall(keys int) *kvpb.Request {
	ask := &kvpb.EvictRequest{Prefix: []byte(cachePrefix), IsCache: true, PolicyRevision: cacheRevision}
	if keys >= 0 {
		ask.Target = &kvpb.EvictTarget{Keys: uint64(keys), Bytes: 1 << 40}
	}
	return &kvpb.Request{Call: &kvpb.Request_Evict{Evict: ask}}
}

// newCacheRig has a cache with these keys, the oldest first.
func newCacheRig(t *testing.T, names ...string) *txnRig {
	x := newTxnRig(t)
	x.EvictionFence.SetRevision(cacheRevision)
	x.must(evictCall(-1))
	for _, name := range names {
		x.later(putCall(inCache(name), "value"))
	}
	return x
}

func (x *txnRig) later(call *kvpb.Request) *kvpb.Response {
	x.t.Helper()
	x.nowMs++
	return x.must(call)
}

func (x *txnRig) wantKeys(want ...string) {
	x.t.Helper()
	page := pageCall("", "")
	page.GetScanPage().KeysOnly = true
	var got []string
	for _, r := range x.must(page).GetScanPage().Records {
		got = append(got, strings.TrimPrefix(string(r.Key), inCache("")))
	}
	if !slices.Equal(got, want) {
		x.t.Errorf("the shard has %q, and should have %q", got, want)
	}
}

func TestEveryReadOfAKeyCountsAsAUseAndNoScanDoes(t *testing.T) {
	key := inCache("c")
	noTouch := opCall(key, collection.HLen)
	noTouch.GetGet().NoTouch = true
	compare := &kvpb.Compare{Key: []byte(key), Condition: &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}}
	scan := pageCall(key, "")
	scan.GetScanPage().KeysOnly = true
	head := getCall(key)
	head.GetGet().OmitValue = true
	for name, c := range map[string]struct {
		call  *kvpb.Request
		stays string
	}{
		"a get":                {head, "c"},
		"an op":                {opCall(key, collection.HLen), "c"},
		"a fetch":              {fetchCall(key), "c"},
		"a fetch of nodes":     {fetchNodesCall(key, 0, nil, 0), "c"},
		"a comparison":         {&kvpb.Request{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{Compare: []*kvpb.Compare{compare}}}}, "c"},
		"a scan":               {scan, "b"},
		"a read with no_touch": {noTouch, "b"},
	} {
		t.Run(name, func(t *testing.T) {
			x := newCacheRig(t)
			x.later(opCall(key, collection.HSet, "field", "value"))
			x.later(putCall(inCache("b"), "value"))
			x.later(c.call)
			x.must(evictCall(1))
			x.wantKeys(c.stays)
		})
	}
}

func TestEvictionStaysInItsNamespaceAndIsNotDoneTwice(t *testing.T) {
	x := newCacheRig(t, "d", "c", "b", "a")
	others := []string{"__ns:cache__:0:a", "root", "{__ns:cache2__}0:a", "{__ns:cache__~"}
	for _, key := range others {
		x.must(putCall(key, "value"))
	}
	first, concurrent := x.submit(evictCall(2)), x.submit(evictCall(2))
	x.settle()
	again := x.must(evictCall(2)).GetEvict()
	if n := first.GetEvict().GetEvicted() + concurrent.GetEvict().GetEvicted(); n != 2 || again.Evicted != 0 || again.EvictedInTerm != 2 {
		t.Errorf("two requests have evicted %d keys, and a third got %v", n, again)
	}
	x.wantKeys(others[0], others[1], others[2], "a", "b", others[3])
	x.must(evictCall(0))
	x.wantKeys(others...)
	whole := evictCall(0)
	whole.GetEvict().Prefix = nil
	x.wantRefusal(x.send(whole), kvpb.Reason_REASON_INVALID_ARGUMENT, "not the prefix of a namespace")
}

func TestLibrariesOfFunctionsAreNotEvicted(t *testing.T) {
	x := newCacheRig(t, "a")
	const libraries = "{__ns:cache__}__functions__"
	x.must(putCall(libraries, "value"))
	x.must(evictCall(0))
	x.must(evictCall(0))
	x.wantKeys(libraries)
}

func TestOnlyKeysWithATTLAreEvictedIfThePolicySaysSo(t *testing.T) {
	x := newCacheRig(t, "lasting")
	x.later(putFor(inCache("expiring"), "value", 100))
	x.later(putFor(inCache("volatile"), "value", 1e6))
	x.pass(time.Second)
	call := evictCall(0)
	call.GetEvict().OnlyExpiring = true
	if got := x.must(call).GetEvict(); got.Exhausted || got.Keys != 1 || got.EvictedInTerm != 1 || got.ExpiredInTerm != 1 {
		t.Errorf("the first step: %v", got)
	}
	if got := x.must(call).GetEvict(); !got.Exhausted {
		t.Errorf("the second step: %v", got)
	}
	x.wantKeys("lasting")
}

func TestALockedKeyIsNotEvicted(t *testing.T) {
	x := newCacheRig(t)
	version := x.later(putCall(inCache("locked"), "value")).GetPut().Version
	attempt := x.prepare(1, inCache("locked"))
	x.later(putCall(inCache("newer"), "value"))
	if got := x.must(evictCall(0)).GetEvict(); got.Evicted != 1 || got.Exhausted {
		t.Errorf("got %v", got)
	}
	x.evictDirectly(inCache("locked"), version) // as if the lock had come after the choice
	x.must(finishCall(attempt, false))
	x.wantKeys("locked")
}

// evictDirectly proposes a victim as a step does.
func (x *txnRig) evictDirectly(key string, version uint64) {
	batch := command.Command{Kind: command.Batch, Writes: []command.Command{fsm.Evict([]byte(key), version)}}
	x.handle().raft.Propose(&fsm.Proposal{Command: batch, Done: func(*fsm.Proposal) {}})
	x.workers[0].touch(x.handle())
	x.pass(x.config.TickEvery)
}

func TestAVictimIsDeletedOnlyAtItsVersionAndInAWritableShard(t *testing.T) {
	x, key := newCacheRig(t), inCache("a")
	chosen := x.must(putCall(key, "old")).GetPut().Version
	current := x.must(putCall(key, "new")).GetPut().Version
	x.evictDirectly(key, chosen)
	x.wantKeys("a")
	for epoch, kind := range []kvpb.ModeKind{kvpb.ModeKind_MODE_KIND_READ_ONLY, kvpb.ModeKind_MODE_KIND_STANDBY} {
		x.must(modeCall(kind, uint64(epoch+1)))
		if got := x.must(evictCall(0)).GetEvict(); !got.Exhausted || got.Evicted > 0 {
			t.Errorf("%v: %v", kind, got)
		}
		x.evictDirectly(key, current)
		x.wantKeys("a")
	}
	x.must(modeCall(kvpb.ModeKind_MODE_KIND_READ_WRITE, 3))
	x.evictDirectly(key, current)
	x.wantKeys()
}

func TestALargeCollectionCountsWithAllItsElements(t *testing.T) {
	x := newCacheRig(t)
	x.later(fillCall(inCache("large"), 2000, "value"))
	for i := range 3 {
		x.later(putCall(inCache(fmt.Sprint(i)), "value"))
	}
	call := evictCall(100)
	call.GetEvict().Target.Bytes = 1000
	got := x.must(call).GetEvict()
	if after := x.must(evictCall(-1)).GetEvict(); got.Bytes != after.Bytes {
		t.Errorf("the step has left %d bytes, and has reported %d", after.Bytes, got.Bytes)
	}
	x.wantKeys("0", "1", "2")
}

func TestAStoreForgetsACacheThatNoRouterNames(t *testing.T) {
	x := newCacheRig(t, "a", "b")
	x.must(evictCall(1))
	x.pass(3 * time.Second)
	x.must(evictCall(1))
	if !x.driver.Quiesced(1) {
		t.Error("a request without victims has woken the group")
	}
	x.pass(cacheLeaseMs*time.Millisecond + evictionTicks*x.config.TickEvery + time.Second)
	if x.recency.current.Load() != nil || len(x.handle().eviction.sweeps) > 0 {
		t.Error("the table or the sweep is still there")
	}
}

func TestOnlyARouterWithTheCurrentPolicyEvicts(t *testing.T) {
	for name, c := range map[string]struct {
		told   []uint64
		router uint64
		evicts bool
	}{
		"the same revision":                       {[]uint64{4, 5}, 5, true},
		"a response without a revision":           {[]uint64{5, 0}, 5, true},
		"a router that is ahead of the store":     {[]uint64{5}, 6, true},
		"a router that has lost the driver":       {[]uint64{5, 6}, 5, false},
		"a store that knows no revision":          {nil, 5, true},
		"a restored driver":                       {[]uint64{9, 5}, 5, true},
		"a router with the policy before restore": {[]uint64{9, 5}, 9, false},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTxnRig(t)
			x.must(putCall(inCache("a"), "value"))
			for _, revision := range c.told {
				x.EvictionFence.SetRevision(revision)
			}
			report, step := evictCall(-1), evictCall(0)
			report.GetEvict().PolicyRevision, step.GetEvict().PolicyRevision = c.router, c.router
			if got := x.must(report).GetEvict(); got.Keys != 1 {
				t.Errorf("the report is %v", got)
			}
			if c.evicts {
				x.must(step)
				x.wantKeys()
				return
			}
			x.wantRefusal(x.send(step), kvpb.Reason_REASON_INVALID_ARGUMENT, "evicts nothing for revision")
			x.wantKeys("a")
		})
	}
}

// evictionRequest returns a request for all keys as a worker gets it, and its future response.
func (x *txnRig) evictionRequest() (*Request, *pendingCall) {
	call, p := evictCall(0), &pendingCall{}
	call.Target = x.target()
	return &Request{Call: call, store: x.Store, Respond: func(_ *Request, response *kvpb.Response) { p.Response = response }}, p
}

func TestAChangeOfThePolicyStopsAStepThatHasBegun(t *testing.T) {
	x := newCacheRig(t, "a")
	r, p := x.evictionRequest()
	x.workers[0].eviction.begin(x.handle(), r)
	x.EvictionFence.SetRevision(cacheRevision + 1)
	x.pass(x.config.TickEvery)
	if p.GetEvict().GetKeys() != 1 {
		t.Errorf("got %v", p.Response)
	}
	x.wantKeys("a")
}

func TestAQueuedStepOfADiscardedReplicaIsRefusedAsMisrouted(t *testing.T) {
	x := newCacheRig(t, "a")
	r, p := x.evictionRequest()
	h := x.handle()
	h.unapplied = append(h.unapplied, job{replica: h, task: &evictionStep{request: r, replica: h}})
	discard{id: h.shard, peer: h.raft.Identity().Peer}.handle(x.workers[0])
	x.settle()
	x.wantRefusal(p, kvpb.Reason_REASON_NO_SHARD, "hosts no replica")
}
