package store

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

// Reads continue while their replica is removed, recreated or switched to a snapshot (R33).
// Each shows one consistent state within its staleness bound.
func TestReadsContinueDuringRecreationAndSnapshotInstall(t *testing.T) {
	c := newClusterThatKeeps(t, 1, keepLittle)
	p := newPanel(c)
	for range 30 {
		p.write() // until the logs are cut: no replica will hold less than the panel
	}
	victim := c.leader()%3 + 1
	p.awaitOn(victim)
	reading := p.read(victim)
	reading.lingerInSwitches()
	fence := uint64(0)
	for range 4 {
		fence = c.recreate(victim, fence, p)
		c.fallBehind(victim, p)
	}
	reading.stop()
	t.Logf("%d moments written; from store %d %d gets and %d pages, %d refused; %d gets by the leader",
		p.last.Load(), victim, reading.gets.Load(), reading.pages.Load(), reading.refused.Load(), reading.led.Load())
	if reading.gets.Load() == 0 || reading.pages.Load() == 0 || reading.led.Load() == 0 || reading.refused.Load() == 0 {
		t.Error("somebody has read nothing, or the replica was never away")
	}
}

// recreate removes and discards a store's replica, and adds a new one.
func (c *cluster) recreate(id ident.StoreID, fence uint64, p *panel) uint64 {
	c.t.Helper()
	former := c.report(id).Peer
	if c.leader() == id {
		c.transfer(id%3 + 1)
	}
	c.change(fence+1, single(remove, former))
	c.rememberMembers() // a removed replica gets no messages, so it may never learn of its removal
	c.eventually("it is gone", func() bool {
		c.discard(id, former)
		return c.report(id).Peer == 0
	})
	for range 30 {
		p.write()
	}
	newcomer := c.create(id, 1, 2, 3)
	c.change(fence+2, single(addLearner, newcomer))
	c.followsLeader(newcomer)
	c.change(fence+3, single(addVoter, newcomer))
	return fence + 3
}

// fallBehind keeps a store from hearing anything until the logs begin behind
// what it has, and then lets its replica be brought up by a snapshot.
func (c *cluster) fallBehind(id ident.StoreID, p *panel) {
	c.t.Helper()
	former := c.spaceOf(id)
	c.isolate(id)
	for range 30 {
		p.write() // more than a log may keep
	}
	c.eventually("the logs are cut", func() bool {
		l := c.report(c.leaderBut(id)) // one from before the writes would show a short log too
		return l.Applied >= c.report(id).Applied+30 && l.LogBytes <= 4*keepLittle
	})
	time.Sleep(2 * fresh) // so that what it has is too old for a read that wants it fresh
	p.write()             // and the snapshot is not
	c.isolate(0)
	p.awaitOn(id)
	if c.spaceOf(id) == former {
		c.t.Error("the replica was brought up without a snapshot")
	}
}

// spaceOf is that of a store's only replica.
func (c *cluster) spaceOf(id ident.StoreID) engine.Space {
	spaces := c.parts[id].engine.Spaces()
	return spaces[len(spaces)-1]
}

// leaderBut is a leader other than a store that may think so of itself.
func (c *cluster) leaderBut(id ident.StoreID) (leader ident.StoreID) {
	c.t.Helper()
	c.eventually("another leads", func() bool {
		for other := range c.stores {
			if r := c.report(other); other != id && r.Leader == r.Peer && r.Peer != 0 {
				leader = other
			}
		}
		return leader != 0
	})
	return leader
}

// transfer has a store lead.
func (c *cluster) transfer(transferee ident.StoreID) {
	c.t.Helper()
	c.eventually("the transferee leads", func() bool {
		l := c.leader()
		c.stores[l].Execute(&pdpb.Order{Shard: promised(), Step: &pdpb.Order_Transfer{Transfer: &pdpb.Transfer{
			To: c.report(transferee).Peer, ConfIndex: c.report(l).ConfIndex,
		}}})
		return c.leader() == transferee
	})
}

// panel is some keys that are always written at once, all to the number of the
// moment, so that a read tells which moment it shows, and whether it is one.
type panel struct {
	cluster *cluster
	last    atomic.Int64 // written, or about to be

	mu    sync.Mutex
	acked []time.Time // when the moments 0, 1, ... were acknowledged
}

const (
	panelKeys = 12
	// fresh is how old the state may be that a fresh read is served from.
	fresh = 40 * time.Millisecond
)

func newPanel(c *cluster) *panel { return &panel{cluster: c, acked: []time.Time{{}}} }

func panelKey(i int) []byte { return fmt.Appendf(nil, "panel/%02d", i) }

func panelValue(moment int64) []byte { return bytes.Repeat(fmt.Appendf(nil, "%08d.", moment), 12) }

// write writes the next moment.
func (p *panel) write() {
	moment := p.last.Add(1)
	batch := &kvpb.BatchWriteRequest{Atomic: true}
	for i := range panelKeys {
		batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: panelKey(i), Value: panelValue(moment)}}})
	}
	p.cluster.ask(1, &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: batch}})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.acked = append(p.acked, time.Now())
}

// awaitOn waits until a store shows the last moment. Reports cannot tell, because the leader's may
// be as old as the store's.
func (p *panel) awaitOn(id ident.StoreID) {
	p.cluster.t.Helper()
	p.cluster.eventually("the store has the last moment", func() bool {
		get := &kvpb.GetRequest{Key: panelKey(0), Stale: &kvpb.Stale{MaxAgeMs: uint32(time.Hour.Milliseconds())}}
		resp := p.cluster.call(id, 1, &kvpb.Request{Call: &kvpb.Request_Get{Get: get}})
		return bytes.Equal(resp.GetGet().GetValue(), panelValue(p.last.Load()))
	})
}

// moment is the one that values show, or an error if they show none.
func (p *panel) moment(values ...[]byte) (int64, error) {
	for _, v := range values[1:] {
		if !bytes.Equal(v, values[0]) {
			return 0, fmt.Errorf("%q beside %q", v, values[0])
		}
	}
	number, _, _ := bytes.Cut(values[0], []byte("."))
	moment, err := strconv.ParseInt(string(number), 10, 64)
	switch {
	case err != nil || !bytes.Equal(values[0], panelValue(moment)):
		return 0, fmt.Errorf("%q was never written", values[0])
	case moment > p.last.Load():
		return 0, fmt.Errorf("moment %d has not come", moment)
	}
	return moment, nil
}

// ackedBy is the last moment that was acknowledged at a time.
func (p *panel) ackedBy(at time.Time) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	n, _ := slices.BinarySearchFunc(p.acked, at, time.Time.Compare)
	return int64(n - 1)
}

// reading is readers at work.
type reading struct {
	panel  *panel
	victim ident.StoreID

	halt    atomic.Bool
	working sync.WaitGroup

	gets, pages, led, refused atomic.Int64
}

// read starts readers on one store and on the leader, until stop.
func (p *panel) read(victim ident.StoreID) *reading {
	r := &reading{panel: p, victim: victim}
	p.cluster.t.Cleanup(r.stop) // before the stores go, though the test has failed
	for _, maxAge := range []time.Duration{fresh, time.Hour} {
		stale := &kvpb.Stale{MaxAgeMs: uint32(maxAge.Milliseconds())}
		r.again(func() { r.get(victim, stale, maxAge, &r.gets) })
		r.again(func() { r.page(stale, maxAge) })
	}
	r.again(func() {
		for id := range p.cluster.stores {
			r.get(id, nil, 0, &r.led)
		}
	})
	return r
}

// lingerInSwitches has every switch of the store's replica last, between its
// being done and the replica's hearing of it, until some reads were refused. The
// engine is locked then, so those that are not refused wait for its end.
func (r *reading) lingerInSwitches() {
	r.panel.cluster.parts[r.victim].engine.Inject(func(o mem.Operation) mem.Fault {
		before := r.refused.Load()
		for end := time.Now().Add(fresh / 2); o == mem.DropSpace && r.refused.Load() < before+10 && time.Now().Before(end); {
			time.Sleep(100 * time.Microsecond)
		}
		return mem.Fault{}
	})
}

func (r *reading) again(read func()) {
	r.working.Go(func() {
		for !r.halt.Load() {
			read()
		}
	})
}

func (r *reading) stop() {
	r.halt.Store(true)
	r.working.Wait()
}

func (r *reading) get(id ident.StoreID, stale *kvpb.Stale, maxAge time.Duration, count *atomic.Int64) {
	begin := time.Now()
	resp := r.panel.cluster.call(id, 1, &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: panelKey(3), Stale: stale}}})
	if r.failed(resp) {
		return
	}
	r.check(fmt.Sprintf("a get from store %d", id), begin.Add(-maxAge), resp.GetGet().Value)
	count.Add(1)
}

func (r *reading) page(stale *kvpb.Stale, maxAge time.Duration) {
	begin := time.Now()
	resp := r.panel.cluster.call(r.victim, 1, &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{Stale: stale}}})
	if r.failed(resp) {
		return
	}
	var values [][]byte
	for _, record := range resp.GetScanPage().Records {
		values = append(values, record.Value)
	}
	endedEarly := len(values) < panelKeys && resp.GetScanPage().More // A slow page does, and says so.
	if endedEarly && len(values) == 0 {
		return
	}
	if len(values) != panelKeys && !endedEarly {
		r.panel.cluster.t.Errorf("a page shows %d of %d keys", len(values), panelKeys)
		return
	}
	r.check("a page", begin.Add(-maxAge), values...)
	r.pages.Add(1)
}

// failed reports whether a read was refused, which the replica may do while it
// is away or behind.
func (r *reading) failed(resp *kvpb.Response) bool {
	d := resp.GetError()
	if d == nil {
		return false
	}
	if d.Kind != kvpb.Kind_KIND_REFUSED {
		r.panel.cluster.t.Errorf("a read failed with %v", d)
	}
	r.refused.Add(1)
	return true
}

// check compares what a read shows with what it must not be older than.
func (r *reading) check(what string, notBefore time.Time, values ...[]byte) {
	least := r.panel.ackedBy(notBefore)
	moment, err := r.panel.moment(values...)
	if err != nil || moment < least {
		r.panel.cluster.t.Errorf("safety violation: %s shows moment %d, %v; %d had long been acknowledged", what, moment, err, least)
		r.halt.Store(true)
	}
}
