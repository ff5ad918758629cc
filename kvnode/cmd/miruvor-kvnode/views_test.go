package main

import (
	"bytes"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Snapshots replace column families during reads (R33). A use after free would show as a wrong
// value or a crash.
func TestReadsContinueWhileTheirFamilyIsDropped(t *testing.T) {
	r := newRig(t, 1<<30)
	const lasting, batch, rounds = 100, 100, 3 // 3 MB each, and 2 MB of log are kept
	r.fill(0, lasting)
	victim := r.follower()
	v := r.view(victim, lasting)
	keys := lasting
	for n := range uint64(rounds) {
		r.removeReplica(victim, 3*n+1)
		r.fill(keys, keys+batch)
		keys += batch
		r.takeIn(victim, 3*n+2)
	}
	v.stop()
	t.Logf("%d gets and %d pages of store %d, %d refused", v.gets.Load(), v.pages.Load(), victim, v.refused.Load())
	if v.gets.Load() == 0 || v.pages.Load() == 0 || v.refused.Load() == 0 {
		t.Error("somebody has read nothing, or the replica was never away")
	}
	r.holds(r.nodes[victim], keys)
}

// removeReplica has a store's replica leave the group and discards it.
func (r *rig) removeReplica(id ident.StoreID, fence uint64) {
	r.t.Helper()
	n := r.nodes[id]
	r.anotherLeads(id)
	former := n.replica().Peer
	r.change(fence, pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE, former)
	// A removed replica gets no messages, so it may never learn of its removal.
	removedAt := r.led().replica().ConfIndex
	r.eventually("the others have the removal on their disks", func() bool {
		for _, other := range r.nodes {
			if report := other.replica(); other != n && (report.ConfIndex < removedAt || report.Durable < removedAt) {
				return false
			}
		}
		return true
	})
	r.eventually("it is gone", func() bool {
		n.instruct(&pdpb.Order{Step: &pdpb.Order_Discard{Discard: &pdpb.Discard{Peer: former}}})
		return n.replica().Peer == 0
	})
}

// takeIn makes an empty replica, which a snapshot brings up, and a voter of it.
func (r *rig) takeIn(id ident.StoreID, fence uint64) {
	r.t.Helper()
	n := r.nodes[id]
	r.eventually("a replica waits", func() bool {
		n.instruct(&pdpb.Order{Shard: &metapb.Shard{Id: 1, Version: 1, Generation: 1, Stores: []uint64{1, 2, 3}}, Step: &pdpb.Order_Create{Create: &pdpb.Create{}}})
		return n.replica().State == pdpb.ReplicaState_REPLICA_STATE_WAITING
	})
	newcomer := n.replica().Peer
	r.change(fence, pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_LEARNER, newcomer)
	r.eventually("it has caught up", func() bool { return r.caughtUp(n) })
	r.change(fence+1, pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_VOTER, newcomer)
}

// change requests a change of the members until it is applied.
func (r *rig) change(fence uint64, kind pdpb.PeerChangeKind, peer uint64) {
	r.t.Helper()
	planned := r.led().replica().ConfIndex
	r.eventually("the members change", func() bool {
		l := r.leader()
		if l == nil {
			return false
		}
		l.instruct(&pdpb.Order{Step: &pdpb.Order_Change{Change: &pdpb.Change{
			ConfIndex: planned, Fence: &metapb.Fence{Term: 9, Number: fence}, Changes: []*pdpb.PeerChange{{Kind: kind, Peer: peer}},
		}}})
		return l.replica().ConfIndex > planned
	})
}

// instruct passes an instruction for the only shard.
func (n *node) instruct(instr *pdpb.Order) {
	if instr.Shard == nil {
		instr.Shard = &metapb.Shard{Id: 1, Version: 1, Generation: 1}
	}
	n.Execute(instr)
}

// replica is the report of the node's only replica, an empty one if it has none.
func (n *node) replica() *pdpb.ReplicaReport {
	for _, report := range n.Report() {
		return report
	}
	return &pdpb.ReplicaReport{}
}

// viewing is readers of one store at work.
type viewing struct {
	rig     *rig
	node    *node
	lasting int // the keys from 0 on that were there before

	halt                 atomic.Bool
	working              sync.WaitGroup
	gets, pages, refused atomic.Int64
}

// view sets readers to a store until stop.
func (r *rig) view(id ident.StoreID, lasting int) *viewing {
	v := &viewing{rig: r, node: r.nodes[id], lasting: lasting}
	r.eventually("the store has it all", func() bool { return len(v.ask(v.all()).GetScanPage().GetRecords()) == lasting })
	v.refused.Store(0)
	for _, read := range []func() bool{v.get, v.page, v.page} {
		v.working.Go(func() {
			for !v.halt.Load() {
				if !read() {
					time.Sleep(100 * time.Microsecond) // the replica is away
				}
			}
		})
	}
	return v
}

func (v *viewing) stop() {
	v.halt.Store(true)
	v.working.Wait()
}

// ask reads from the store itself, which may be behind, but not by an hour: it
// may show what there was before, and never nothing.
func (v *viewing) ask(r *kvpb.Request) *kvpb.Response {
	r.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
	responses := make(chan *kvpb.Response, 1)
	v.node.Submit(&store.Request{Call: r, Respond: func(_ *store.Request, a *kvpb.Response) { responses <- a }})
	resp := <-responses
	switch d := resp.GetError(); {
	case d == nil:
		return resp
	case d.Kind != kvpb.Kind_KIND_REFUSED:
		v.rig.t.Errorf("a read failed with %v", d)
	}
	v.refused.Add(1)
	return nil
}

var anyAge = &kvpb.Stale{MaxAgeMs: uint32(time.Hour.Milliseconds())}

// get and page are false if they were refused.
func (v *viewing) get() bool {
	key := int(v.gets.Load()) % v.lasting
	resp := v.ask(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: keyOf(key), Stale: anyAge}}})
	if resp == nil {
		return false
	}
	if !bytes.Equal(resp.GetGet().Value, valueOf(key)) {
		v.wrong("key %d has another value: found %v, %d bytes", key, resp.GetGet().Found, len(resp.GetGet().Value))
	}
	v.gets.Add(1)
	return true
}

// all asks for what lasts, 3 MB.
func (v *viewing) all() *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{Limit: uint32(v.lasting), Stale: anyAge}}}
}

func (v *viewing) page() bool {
	resp := v.ask(v.all())
	if resp == nil {
		return false
	}
	records := resp.GetScanPage().Records
	endedEarly := len(records) < v.lasting && resp.GetScanPage().More // A slow page does, and says so.
	if len(records) != v.lasting && !endedEarly {
		v.wrong("a page shows %d of %d keys", len(records), v.lasting)
	}
	for key, record := range records {
		if !bytes.Equal(record.Key, keyOf(key)) || !bytes.Equal(record.Value, valueOf(key)) {
			v.wrong("a page shows %q with %d bytes in place %d", record.Key, len(record.Value), key)
			break
		}
	}
	v.pages.Add(1)
	return true
}

func (v *viewing) wrong(format string, args ...any) {
	v.rig.t.Errorf(format, args...)
	v.halt.Store(true)
}
