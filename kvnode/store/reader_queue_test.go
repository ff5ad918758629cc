package store

import (
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

var greedyReader, quietReader = work.Tenant{Namespace: 1}, work.Tenant{Namespace: 2}

// queueRig is the queue of a store with 16 readers on 4 cores. Its pages end when the test says so.
type queueRig struct {
	*readQueue
	clockMs uint64
	turns   []readTurn
}

func newQueueRig() *queueRig {
	x := &queueRig{clockMs: 1}
	x.readQueue = &readQueue{signal: newSignal(), readers: 16, cores: func() int { return 4 }, nowMs: func() uint64 { return x.clockMs }}
	return x
}

func (x *queueRig) add(t work.Tenant, n int, call *kvpb.Request) (last *Request) {
	for range n {
		last = &Request{Call: call, tenant: t}
		x.noteTenant(t, x.clockMs)
		x.post(last)
	}
	return last
}

// start returns the reads that idle readers take, for as long as the queue wakes one.
func (x *queueRig) start() (started []*Request) {
	for runIfSignaled(x.signal, func() {
		batch, turn := x.next(nil, func(int) int { return maxReadBatch })
		started = append(started, batch...)
		if turn.lane != noLane {
			x.turns = append(x.turns, turn)
		}
	}) {
	}
	return started
}

func (x *queueRig) endOldest() {
	x.end(x.turns[0])
	x.turns = x.turns[1:]
}

func pageOfAtMost(records uint32) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{Limit: records}}}
}

func TestPagesLeaveACoreFreeOnlyWhileTheStoreIsShared(t *testing.T) {
	x := newQueueRig()
	x.noteTenant(quietReader, x.clockMs)
	x.add(greedyReader, 100, pageOfAtMost(0))
	if n := len(x.start()); n != 3 {
		t.Errorf("%d pages run beside another tenant", n)
	}
	x.clockMs += sharedReadsMs
	x.noteTenant(work.Tenant{Namespace: 1, User: 7}, x.clockMs) // The anonymous requests were the router's.
	x.endOldest()
	if x.start(); len(x.turns) != 12 {
		t.Errorf("%d pages of a lone tenant run", len(x.turns))
	}
}

func TestAQuietTenantsReadsStartBesideAnyNumberOfPages(t *testing.T) {
	for _, greedy := range []*kvpb.Request{pageOfAtMost(0), pageOfAtMost(10), longReadCall(searchInVain)} {
		for _, quiet := range []*kvpb.Request{getCall("k"), pageOfAtMost(10), pageOfAtMost(0)} {
			x := newQueueRig()
			x.noteTenant(quietReader, x.clockMs)
			for range 100 {
				x.add(greedyReader, 1, greedy).long = greedy.GetGet() != nil
			}
			x.start()
			if r := x.add(quietReader, 1, quiet); !slices.Equal(x.start(), []*Request{r}) {
				t.Errorf("%v waits behind %v", quiet, greedy)
			}
		}
	}
}

func TestSmallReadsPassTheLargePagesOfTheirOwnTenant(t *testing.T) {
	x := newQueueRig()
	x.add(greedyReader, 100, pageOfAtMost(0))
	x.start()
	x.add(greedyReader, 100, pageOfAtMost(10))
	if n := len(x.start()); n != sparePages {
		t.Errorf("%d small pages have started", n)
	}
	if get := x.add(greedyReader, 1, getCall("k")); !slices.Contains(x.start(), get) {
		t.Error("pages hold all readers")
	}
}

func TestSmallPagesDoNotStarveLargeOnes(t *testing.T) {
	for _, readers := range []int{1, 4, 16} {
		x := newQueueRig()
		x.readers = readers
		x.add(greedyReader, 1000, pageOfAtMost(10))
		x.start()
		for range 3 {
			large, passed := x.add(greedyReader, 1, pageOfAtMost(0)), 0
			for x.endOldest(); !slices.Contains(x.start(), large); x.endOldest() {
				if passed++; passed > maxPassingPages {
					t.Fatalf("with %d readers, %d small pages pass a large one", readers, passed)
				}
			}
			if passed == 0 {
				t.Errorf("with %d readers, no small page passes a large one", readers)
			}
		}
	}
}

func TestAGetPassesAnotherTenantsBacklogOfGets(t *testing.T) {
	x := newQueueRig()
	x.add(greedyReader, 5000, getCall("k"))
	get := x.add(quietReader, 1, getCall("k"))
	if started := x.start(); len(started) != 5001 || slices.Index(started, get) > 1 {
		t.Errorf("the get is number %d of %d", slices.Index(started, get), len(started))
	}
}

func TestTenantsShareTheReadersByWorkAndLearnForWhomTheyWaited(t *testing.T) {
	x := newQueueRig()
	x.readers = 1
	x.add(greedyReader, 100, pageOfAtMost(0))
	x.add(quietReader, 100, pageOfAtMost(0))
	pages, blamed := map[work.Tenant]int{}, 0
	for range 55 {
		r := x.start()[0]
		pages[r.tenant]++
		if r.tenant == greedyReader {
			x.charge(r, &kvpb.Response{Work: uint32(9 * work.Millisecond)})
		} else if r.waited.GetCause() == kvpb.Wait_CAUSE_OTHER_WORK && r.waited.NamespaceSum == greedyReader.Namespace {
			blamed++
		}
		x.clockMs += 10
		x.endOldest()
	}
	if pages[greedyReader] != 5 || blamed < 45 {
		t.Errorf("the pages are %v, and %d name the greedy tenant", pages, blamed)
	}
}

func TestOneCoreGetsASpareProcessorWhileAnotherTenantsPagesRun(t *testing.T) {
	x, processors := newQueueRig(), 1
	x.cores = func() int { return processors }
	spare := spareProcessor{add: func(n int) { processors += n }}
	want := func(ticks, want int) {
		t.Helper()
		for range ticks {
			spare.tick(x.readQueue)
		}
		if processors != want {
			t.Errorf("there are %d processors, want %d", processors, want)
		}
	}
	x.add(greedyReader, 1, pageOfAtMost(0))
	x.start()
	want(100, 1)
	x.noteTenant(quietReader, x.clockMs)
	want(1, 1)
	want(100, 2)
	x.endOldest()
	want(1, 2)
	want(spareForTicks, 1)
}

func getOfUser(user uint32, key string) *kvpb.Request {
	call := getCall(key)
	call.UserSum = user
	return call
}

func TestAQuietTenantsReplyGetsMemoryAheadOfAFullQueue(t *testing.T) {
	x := newReplyRig(t)
	x.must(putCall("large", strings.Repeat("v", command.MaxValue-1024)))
	x.replies.maxQueuedBytes = 30 * requestOverhead
	x.flood(50, getOfUser(1, "large"))
	quiet := x.flood(1, getOfUser(2, "large"))[0]
	x.readResponses()
	if !quiet.GetGet().GetFound() {
		t.Errorf("after one round of replies the quiet tenant has %v", quiet.Response)
	}
	x.readAllResponses()
	x.wantNoRoomInUse()
}

func TestUnreadRepliesOfAnySizeLeaveMemoryForSmallOnes(t *testing.T) {
	x := newReplyRig(t)
	x.must(putCall("medium", strings.Repeat("v", 64<<10)))
	x.must(putCall("small", strings.Repeat("v", 8<<10)))
	x.flood(600, getOfUser(1, "medium"))
	if x.replies.waiters() == 0 {
		t.Fatal("the memory is not full")
	}
	for i, quiet := range x.flood(40, getOfUser(2, "small")) {
		if !quiet.GetGet().GetFound() {
			t.Fatalf("get %d of the quiet tenant has %v", i, quiet.Response)
		}
	}
}
