package store

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
)

func feedCall(r *kvpb.FeedPageRequest) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_FeedPage{FeedPage: r}}
}

func filterOf(prefixes ...string) *kvpb.FeedFilter {
	f := &kvpb.FeedFilter{}
	for _, prefix := range prefixes {
		f.Prefixes = append(f.Prefixes, []byte(prefix))
	}
	return f
}

// park sends a cursor's request for the changes from now on.
func (x *txnRig) park(cursor uint64, filter *kvpb.FeedFilter) *pendingCall {
	x.t.Helper()
	now := x.must(feedCall(&kvpb.FeedPageRequest{})).GetFeedPage().Reached
	return x.waits(feedCall(&kvpb.FeedPageRequest{After: now, Cursor: cursor, Filter: filter, WaitMs: 2000}))
}

// wantChanges expects a page with these keys that reaches the shard's latest change.
func (x *txnRig) wantChanges(p *pendingCall, want ...string) {
	x.t.Helper()
	var got []string
	var c keys.Change
	for rest := (keys.Page{Bytes: p.GetFeedPage().GetChanges()}); len(rest.Bytes) > 0 && rest.Next(&c) == nil; {
		got = append(got, string(c.Key))
	}
	if !slices.Equal(got, want) || p.GetFeedPage().GetReached().GetVersion() != x.handle().machine.History().Version {
		x.t.Fatalf("got %.40q in %.200v, want %q", got, p.Response, want)
	}
}

// putTogether writes keys of about 1 KB in one batch of the applier.
func (x *txnRig) putTogether(prefix string, count int) {
	for i := range count {
		x.submit(putCall(fmt.Sprintf("%s%01000d", prefix, i), "v"))
	}
	x.settle()
}

// F30.
func TestAChangeAnswersOnlyThePagesThatSelectIt(t *testing.T) {
	x := newTxnRig(t)
	const ofShop = "__ns:shop__:0:k"
	shop, root := x.park(1, filterOf("__ns:shop__:")), x.park(2, &kvpb.FeedFilter{Root: true})
	short, long, idle := x.park(3, filterOf("a", "b")), x.park(4, filterOf("bb")), x.park(5, filterOf("b1", "c"))
	x.must(putCall(ofShop, "v"))
	x.wantChanges(shop, ofShop)

	x.submit(putCall("bb", "v"))
	x.putTogether("{__ns:wiki__}0:", 100)
	for _, p := range []*pendingCall{root, short, long} {
		x.wantChanges(p, "bb")
	}
	x.pass(time.Second)
	if idle.Response != nil {
		t.Fatalf("other keys have ended a wait: %v", idle.Response)
	}
	x.pass(2 * time.Second)
	x.wantChanges(idle)
}

// F30.
func TestAPageThatArrivesAfterOtherChangesWaitsOn(t *testing.T) {
	x := newTxnRig(t)
	before := x.must(feedCall(&kvpb.FeedPageRequest{})).GetFeedPage().Reached
	x.must(putCall("other", "v"))
	ask := func(cursor uint64, filter *kvpb.FeedFilter) *pendingCall {
		return x.send(feedCall(&kvpb.FeedPageRequest{After: before, Cursor: cursor, Filter: filter, WaitMs: 2000}))
	}
	x.wantChanges(ask(0, filterOf("k")))
	x.wantChanges(ask(1, filterOf("z", "a")), "other") // a malformed filter is ignored
	p := ask(1, filterOf("k"))
	x.must(putCall("k", "v"))
	x.wantChanges(p, "k")
}

// F30. More is written between two requests of a cursor than the leader keeps in memory.
func TestACursorIsParkedOnABusyShardUnlessItsPageHasChanges(t *testing.T) {
	x := newTxnRig(t)
	ask := func(after *kvpb.FeedPosition, prefixes ...string) *pendingCall {
		x.putTogether("other", 30)
		return x.send(feedCall(&kvpb.FeedPageRequest{After: after, Cursor: 1, Filter: filterOf(prefixes...), WaitMs: 2000}))
	}
	readEmptyPage := func() *kvpb.FeedPosition {
		x.pass(2 * time.Second)
		p := ask(x.must(feedCall(&kvpb.FeedPageRequest{})).GetFeedPage().Reached, "k")
		x.wantChanges(p)
		return p.GetFeedPage().Reached
	}

	p := ask(readEmptyPage(), "k")
	if p.Response != nil {
		t.Fatalf("the cursor goes on reading other keys: %v", p.Response)
	}
	x.must(putCall("k1", "v"))
	x.wantChanges(p, "k1")

	after := readEmptyPage()
	x.must(putCall("k2", "v"))
	x.wantChanges(ask(after, "k"), "k2")
	x.wantChanges(ask(after, "k"), "k2") // the router has lost the response

	after = readEmptyPage()
	x.must(putCall("wider", "v"))
	x.wantChanges(ask(after, "k", "w"), "wider")
}

// F30.
func TestACursorHasOneParkedPage(t *testing.T) {
	x := newTxnRig(t)
	abandoned, wider := x.park(1, filterOf("a")), x.park(1, filterOf("a", "b"))
	x.wantChanges(abandoned)
	x.must(putCall("b", "v"))
	x.wantChanges(wider, "b")
}

// F30.
func TestAParkedPageIsAnsweredBeforeItsPositionIsTrimmed(t *testing.T) {
	x := newTxnRig(t, func(c *Config) { c.FeedShardBytes = 64 << 10 })
	x.pass(time.Second)
	p := x.park(1, filterOf("k"))
	x.putTogether("other", 20)
	x.wantChanges(p)
	if got := p.GetFeedPage().RecordedBytes; got < 20_000 {
		t.Errorf("the page reports %d recorded bytes", got)
	}
}

// F31.
func TestThePresentPositionWakesNoGroupAndNeedsAMajority(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.askPage(nil)
		written := c.ask(1, putCall("k", strings.Repeat("v", 10))).GetPut().Version
		c.eventually("all replicas quiesce", func() bool { return c.quiescedCount() == 3 })
		leader := c.leaderOf(1)
		now := c.call(leader, 1, feedCall(&kvpb.FeedPageRequest{}))
		if now.GetFeedPage().GetReached().GetVersion() != written || c.quiescedCount() != 3 {
			t.Errorf("after version %d: %v, and %d replicas are quiesced", written, now, c.quiescedCount())
		}
		c.isolate(leader)
		if got := c.call(leader, 1, feedCall(&kvpb.FeedPageRequest{})); got.GetError() == nil {
			t.Errorf("safety violation: a leader that is cut off answers %v", got)
		}
	})
}
