package store

import (
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestCompareClocksFindsTheSkewedOne(t *testing.T) {
	for name, c := range map[string]struct {
		own          int64
		others       map[ident.StoreID]int64
		median       int64
		skewed       bool
		skewedStores []ident.StoreID
	}{
		"all agree":             {10, map[ident.StoreID]int64{2: 0, 3: 20}, 10, false, nil},
		"the own one is fast":   {9000, map[ident.StoreID]int64{2: 0, 3: 20}, 20, true, nil},
		"the own one is slow":   {-9000, map[ident.StoreID]int64{2: 0, 3: 20}, 0, true, nil},
		"another one is fast":   {10, map[ident.StoreID]int64{2: 0, 3: 9000}, 10, false, []ident.StoreID{3}},
		"at the bound":          {520, map[ident.StoreID]int64{2: 0, 3: 20}, 20, false, nil},
		"beyond it":             {521, map[ident.StoreID]int64{2: 0, 3: 20}, 20, true, nil},
		"two against two: fast": {9000, map[ident.StoreID]int64{2: 0, 3: 20, 4: 9000}, 20, true, []ident.StoreID{4}},
		"two against two: slow": {0, map[ident.StoreID]int64{2: 20, 3: 9000, 4: 9000}, 20, false, []ident.StoreID{3, 4}},
		"no two clocks agree":   {0, map[ident.StoreID]int64{2: 9000, 3: -9000}, 0, false, []ident.StoreID{2, 3}},
	} {
		got := compareClocks(c.own, samplesOf(c.others), nil, 500)
		if got.median != c.median || got.skewed != c.skewed || !slices.Equal(got.skewedStores, c.skewedStores) {
			t.Errorf("%s: %+v", name, *got)
		}
	}
}

func samplesOf(clocks map[ident.StoreID]int64) map[ident.StoreID]*clockSamples {
	all := map[ident.StoreID]*clockSamples{}
	for id, ahead := range clocks {
		all[id] = &clockSamples{stamp: 1}
		for tick := range uint64(enoughSamples) {
			all[id].add(clockSample{ahead: ahead}, tick)
		}
	}
	return all
}

func TestOfTwoClocksTheOneNearTheEarlierAgreementCounts(t *testing.T) {
	for name, c := range map[string]struct {
		own, other int64
		last       *clockStatus
		otherKnows bool // that the agreed time is 0
		agreed     int64
		disputed   bool
	}{
		"they agree":                  {own: 100, agreed: 100},
		"both have stepped":           {own: 9000, other: 9100, last: &clockStatus{trusted: new(int64)}, agreed: 9000},
		"the own one steps ahead":     {own: 9000, last: &clockStatus{trusted: new(int64)}},
		"the own one steps back":      {own: -9000, last: &clockStatus{trusted: new(int64)}},
		"the other one steps back":    {other: -9000, last: &clockStatus{trusted: new(int64)}},
		"a start with a fast clock":   {own: 9000, otherKnows: true},
		"a start with a slow clock":   {own: -9000, otherKnows: true},
		"a start beside a slow clock": {other: -9000, otherKnows: true},
		"this machine was suspended":  {own: -9000, last: &clockStatus{trusted: new(int64(-9000))}, otherKnows: true, agreed: -9000, disputed: true},
		"both start":                  {own: 9000, disputed: true},
		"a dispute is no agreement":   {own: -9000, last: &clockStatus{agreed: -9000, disputed: true}, agreed: -9000, disputed: true},
	} {
		others := samplesOf(map[ident.StoreID]int64{2: c.other})
		others[2].hasTrusted = c.otherKnows
		if got := compareClocks(c.own, others, c.last, 500); got.agreed != c.agreed || got.disputed != c.disputed {
			t.Errorf("%s: got %+v, want the time %d and disputed=%v", name, *got, c.agreed, c.disputed)
		}
	}
}

func TestAClockThatStepsBackIsBelievedAtOnce(t *testing.T) {
	var r clockSamples
	r.note(&transport.Envelope{Clock: 9000}, 100, 1, 500)
	r.note(&transport.Envelope{Clock: 200}, 200, 2, 500)
	if got := r.best().ahead; got != 0 {
		t.Errorf("%d ms ahead, want 0", got)
	}
}

func TestLateHeartbeatDoesNotMakeAClockSlow(t *testing.T) {
	var r clockSamples
	for tick, ahead := range []int64{100, -400, 90, -2000} {
		r.add(clockSample{ahead: ahead}, uint64(tick))
	}
	for range 2 * len(r.last) {
		r.add(clockSample{ahead: -6000}, 10) // queued while this store was paused
	}
	r.add(clockSample{ahead: -5900}, 11)
	if got := r.best().ahead; got != 100 {
		t.Errorf("%d ms ahead", got)
	}
	for tick := range len(r.last) {
		r.add(clockSample{ahead: -5000}, uint64(20+tick)) // it was set
	}
	if got := r.best().ahead; got != -5000 {
		t.Errorf("%d ms ahead after it was set", got)
	}
}

// A store with a wrong clock transfers its leaderships, quiesced or not.
func TestAStoreWithAWrongClockLeadsNothing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, ahead := newSkewableCluster(t, 4)
		c.write(8)
		c.eventually("somebody leads", func() bool { return c.leaderOf(1) != 0 })
		id := c.leaderOf(1)
		wrong := c.stores[id]
		leads := func() (n int) {
			for shard := range uint64(4) {
				if wrong.leads(shard + 1) {
					n++
				}
			}
			return n
		}
		ahead[id].Store(10_000)
		c.eventually("it knows, and leads nothing", func() bool { return wrong.skewed() && leads() == 0 })
		c.expect(8)
		// The others look slow while their last heartbeats are late.
		c.eventually("it is 10 s ahead by its own account", func() bool { return math.Abs(wrong.skew()-10) < 1 })
		if now := wrong.agreedTime(false); now > uint64(time.Now().UnixMilli())+1000 {
			t.Error("it may set any time")
		}
		ahead[id].Store(0)
		c.eventually("its clock is right again", func() bool { return !wrong.skewed() })
	})
}

// newSkewableCluster also returns how far the clock of each store is ahead, in ms.
func newSkewableCluster(t *testing.T, shards int) (*cluster, *[4]atomic.Int64) {
	var ahead [4]atomic.Int64
	return newClusterWith(t, shards, func(c *cluster) {
		c.config = func(cfg *Config) {
			began, ahead := time.Now(), &ahead[cfg.Store]
			cfg.Raft.Clock = func() uint64 { return uint64(time.Now().UnixMilli() + ahead.Load()) }
			cfg.Raft.Elapsed = func() uint64 { return uint64(time.Since(began).Milliseconds()) }
		}
	}), &ahead
}

func TestTwoStoresThatStartWithDifferentClocksEndNoTTL(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, wrongMs := range []int64{yearMs, -yearMs} {
			c, ahead := newSkewableCluster(t, 1)
			c.ask(1, putWithTTL("lock", time.Hour))
			first, second, third := c.stop(1), c.stop(2), c.stop(3)
			ahead[1].Store(wrongMs)
			c.start(1, first.ProcessCrash())
			c.start(2, second.ProcessCrash())
			c.ask(1, putCall("plain", "value"))
			c.eventually("a new TTL is refused", func() bool {
				response := c.call(c.leader(), 1, putWithTTL("new", time.Hour))
				if response.GetError() == nil {
					t.Fatal("a TTL was accepted while the time is in dispute")
				}
				return strings.Contains(response.GetError().Message, "synchronize the clocks")
			})

			c.start(3, third.ProcessCrash())
			c.ask(1, putWithTTL("new", time.Hour))
			for _, key := range []string{"lock", "new"} {
				wantExpiryNear(t, c.ask(1, getCall(key)), time.Now().Add(time.Hour))
			}
		}
	})
}

func TestALeaderFollowsClocksThatAreCorrectedForward(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, ahead := newSkewableCluster(t, 1)
		c.write(1)
		leader := c.leader()
		for id := range c.stores {
			ahead[id].Store(yearMs)
		}
		now := time.Now().Add(yearMs * time.Millisecond)
		c.eventually("all stores see that their clocks agree", func() bool {
			for _, s := range c.stores {
				if status := s.clocks.Load(); status == nil || distance(status.median, s.ownClock()) > 500 {
					return false
				}
			}
			return true
		})
		c.ask(1, putWithTTL("lock", time.Hour))
		c.stop(leader)
		wantExpiryNear(t, c.ask(1, getCall("lock")), now.Add(time.Hour))
	})
}

func wantExpiryNear(t *testing.T, response *kvpb.Response, want time.Time) {
	t.Helper()
	if got := time.UnixMilli(int64(response.GetGet().GetExpiryMs())); got.Sub(want).Abs() > 5*time.Minute {
		t.Errorf("got %v, want a key that expires at about %d", response, want.UnixMilli())
	}
}

func TestADisputeOutlastsAGapInTheHeartbeats(t *testing.T) {
	x := newTxnRig(t)
	x.clocks.Store(&clockStatus{disputed: true})
	x.pass(time.Second)
	if !x.timeIsDisputed(false) {
		t.Error("a leader of several voters would accept TTLs")
	}
	x.must(putWithTTL("at a sole voter", time.Hour))
}

func TestASlightlySkewedClockStaysSkewedWhenAStoreStops(t *testing.T) {
	last := compareClocks(600, samplesOf(map[ident.StoreID]int64{2: 0, 3: 0}), nil, 500)
	if got := compareClocks(600, samplesOf(map[ident.StoreID]int64{2: 0}), last, 500); !got.skewed || got.agreed > 500 {
		t.Errorf("got %+v, want a skewed clock and a time of at most 500", *got)
	}
}

func TestALateFirstHeartbeatShortensNoTTL(t *testing.T) {
	peer := &clockSamples{}
	others := map[ident.StoreID]*clockSamples{2: peer}
	peer.note(&transport.Envelope{Clock: 700, AgreedTime: 700}, 2000, 1, 500)
	first := compareClocks(0, others, nil, 500)
	if !first.disputed {
		t.Errorf("TTLs would be accepted by a time that is %d ms behind", -first.agreed)
	}
	peer.note(&transport.Envelope{Clock: 2100, AgreedTime: 2100}, 2100, 2, 500)
	if got := compareClocks(0, others, first, 500); got.disputed || got.agreed != 0 {
		t.Errorf("got %+v after a timely heartbeat, want the store's own clock", *got)
	}
}

// A suspension looks like a step of all wall clocks, of which a store sees its own first.
func TestNoTTLIsSetByTheTimeBeforeASuspension(t *testing.T) {
	const jumpMs = 8000
	for name, peersJumpMs := range map[string]uint64{"a suspension": jumpMs, "one wrong clock": 0} {
		t.Run(name, func(t *testing.T) {
			x := newClockRig(t)
			x.config.Raft.Clock = func() uint64 { return x.nowMs + jumpMs }
			for range 3 * heartbeatEvery {
				x.wantRefusal(x.send(putWithTTL("lock", 4*time.Second)), kvpb.Reason_REASON_BUSY, "confirms the clock")
				x.must(putCall("plain", "v"))
				x.hear(heartbeats{}, x.config.TickEvery) // these have waited in a socket
			}
			x.hear(heartbeats{aheadMs: peersJumpMs}, time.Second)
			x.wantLockBy(x.nowMs + peersJumpMs)
		})
	}
}

func TestNoStateCountsAsRecentByTheTimeBeforeASuspension(t *testing.T) {
	x := newClockRig(t)
	written := x.nowMs
	x.config.Raft.Clock = func() uint64 { return x.nowMs + 8000 }
	for range 2 * x.config.Raft.ElectionTicks {
		if age := x.workers[0].age(written); age < 8000 {
			t.Fatalf("a state from before the suspension is %d ms old", age)
		}
		x.hear(heartbeats{aheadMs: 8000}, x.config.TickEvery)
	}
	if age := x.workers[0].age(x.nowMs + 8000); age != 0 {
		t.Errorf("a new state is %d ms old", age)
	}
}

func TestLateHeartbeatsMoveNoTimeAndAreNoWrongClock(t *testing.T) {
	x := newClockRig(t)
	for delayMs := uint64(0); delayMs <= 3000; delayMs += 40 {
		x.hear(heartbeats{delayMs: delayMs}, x.config.TickEvery)
		x.wantLockBy(x.nowMs)
	}
	x.hear(heartbeats{delayMs: 3000}, time.Second)
	x.wantProblem(pdpb.ProblemLinkSlow, "3s to store 2, 3s to store 3")
	if status := x.clocks.Load(); x.skew() != 0 || len(status.skewedStores) > 0 {
		t.Errorf("a clock is blamed: %+v", *status)
	}
	x.hear(heartbeats{}, time.Second)
	x.wantProblemsAfter(0)
}

func TestAClockIsWrongIfTheDelayDoesNotExplainIt(t *testing.T) {
	x := newClockRig(t)
	x.config.Raft.Clock = func() uint64 { return x.nowMs + 10_000 }
	x.hear(heartbeats{delayMs: 3000}, 2*time.Second)
	x.wantProblem(pdpb.ProblemClockSkew, "by 10s")
	x.wantLockBy(x.nowMs)
}

func TestNoTTLIsSetByHeartbeatsThatMayBeLate(t *testing.T) {
	const suspendedMs = 8000
	x := newClockRig(t)
	x.config.Raft.Clock = func() uint64 { return x.nowMs + suspendedMs }
	for range 20 {
		x.hear(heartbeats{aheadMs: suspendedMs, delayMs: 3000}, heartbeatEvery*x.config.TickEvery)
		x.wantRefusal(x.send(putWithTTL("lock", 4*time.Second)), kvpb.Reason_REASON_BUSY, "confirms the clock")
	}
	x.wantProblem(pdpb.ProblemLinkSlow, "refuses writes that set an expiry")
	x.must(putCall("plain", "v"))
	x.hear(heartbeats{aheadMs: suspendedMs}, time.Second)
	x.wantLockBy(x.nowMs + suspendedMs)
}

func TestTheRoundTripLeavesOutTheTimeUntilTheNextHeartbeat(t *testing.T) {
	var here, there clockSamples
	there.note(&transport.Envelope{Clock: 1, Stamp: stampAt(100)}, 7000, 1, 500)
	here.note(&transport.Envelope{Clock: 1, Stamp: stampAt(7090), Echo: there.echo(7090)}, 220, 1, 500)
	if got := here.best().roundTrip; got != 30 {
		t.Errorf("got %d ms, want 30", got)
	}
	if got := roundTripOf(there.echo(7090), 20); got != unmeasured {
		t.Errorf("the echo of an earlier boot gives %d ms", got)
	}
}

func TestStoresMeasureTheRoundTripOfTheirHeartbeats(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, ahead := newSkewableCluster(t, 1)
		c.write(1)
		ahead[1].Store(10_000)
		c.eventually("punctual heartbeats contradict the clock", func() bool {
			status := c.stores[1].clocks.Load()
			return status != nil && status.skewed && !status.unconfirmed
		})
	})
}

// clockRig is a leader that hears the heartbeats of stores 2 and 3.
type clockRig struct{ *txnRig }

// heartbeats describes the clocks of those stores, and the delay of their messages.
type heartbeats struct{ aheadMs, delayMs uint64 }

func newClockRig(t *testing.T) clockRig {
	x := clockRig{newTxnRig(t)}
	x.workers[0].liveness.peers = []*peerStore{{store: 2}, {store: 3}}
	x.hear(heartbeats{}, time.Second)
	return x
}

func (x clockRig) hear(p heartbeats, d time.Duration) {
	for range d / x.config.TickEvery {
		sentMs := x.nowMs - p.delayMs
		m := &transport.Envelope{Clock: sentMs + p.aheadMs, Stamp: stampAt(sentMs), Echo: stampAt(sentMs)}
		if w := x.workers[0]; w.ticks%heartbeatEvery == 1 {
			for _, peer := range w.liveness.peers {
				peer.silent = 0
				peer.clock.note(m, x.nowMs, w.ticks, 500)
			}
		}
		x.pass(x.config.TickEvery)
	}
}

// wantLockBy takes a lock, and expects its TTL to count from the given time.
func (x clockRig) wantLockBy(nowMs uint64) {
	x.t.Helper()
	x.must(putWithTTL("lock", 4*time.Second))
	if got := x.must(getCall("lock")).GetGet().ExpiryMs; got != nowMs+4000 {
		x.t.Fatalf("the lock ends at %d, want %d", got, nowMs+4000)
	}
}

func (x clockRig) wantProblem(kind, text string) {
	x.t.Helper()
	if got := x.Problems(); len(got) != 1 || got[0].Kind != kind || !strings.Contains(got[0].What+got[0].Todo, text) {
		x.t.Errorf("got %v, want only %s with %q", got, kind, text)
	}
}
