package simtest

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/request"
)

var errReset = errors.New("connection reset")

// network connects one router to the stores. Unlike a real stream it keeps no order.
type network struct {
	world *world
	// dead is set when the router dies. The requests that have left still arrive.
	dead atomic.Bool

	mu       sync.Mutex
	cutUntil map[ident.ShardID]time.Time
}

// Send implements dispatch.Stores.
func (n *network) Send(store ident.StoreID, _ string, c *callstream.Call) error {
	w := n.world
	if n.dead.Load() || n.isCut(ident.ShardID(c.Request.Target.Shard)) {
		return errReset
	}
	c.SentAt = time.Now()
	m := &message{network: n, store: store, call: c, request: proto.CloneOf(&c.Request)}
	m.timeout = time.AfterFunc(time.Until(c.Deadline), func() { m.settle(nil, callstream.ErrDeadline) })
	switch {
	case w.odds(w.faults.loss):
		m.breakConnection()
	case w.odds(w.faults.late):
		m.breakConnection()
		time.AfterFunc(w.between(time.Millisecond, time.Second), m.arrive)
	default:
		time.AfterFunc(n.latency(), m.arrive)
	}
	return nil
}

func (*network) Flush() {}

func (*network) Err(ident.StoreID) error { return nil }

func (n *network) latency() time.Duration {
	if n.world.odds(20) {
		return n.world.between(time.Millisecond, 30*time.Millisecond)
	}
	return n.world.between(100*time.Microsecond, 2*time.Millisecond)
}

func (n *network) isCut(shard ident.ShardID) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Now().Before(n.cutUntil[shard])
}

// cut often lasts beyond the deadline of a command.
func (n *network) cut(shard ident.ShardID) {
	until := time.Now().Add(n.world.between(n.world.timeout/2, n.world.timeout*3/2))
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cutUntil[shard] = until
}

// message is one attempt of a request.
type message struct {
	network *network
	store   ident.StoreID
	call    *callstream.Call
	request *kvpb.Request
	timeout *time.Timer
	settled atomic.Bool
}

func (m *message) arrive() {
	n, w := m.network, m.network.world
	response := w.answer(m.store, m.request)
	switch {
	case commits(m.request) && response.GetError() == nil && w.odds(w.faults.cutOff):
		n.cut(ident.ShardID(m.request.Target.Shard))
		m.breakConnection()
	case w.odds(w.faults.loss):
		m.breakConnection()
	default:
		time.AfterFunc(n.latency(), func() { m.settle(response, nil) })
	}
	m.timeout.Stop()
}

func (m *message) breakConnection() {
	time.AfterFunc(m.network.world.between(time.Millisecond, 50*time.Millisecond), func() { m.settle(nil, errReset) })
}

func (m *message) settle(response *kvpb.Response, cause error) {
	if m.settled.Swap(true) {
		return
	}
	m.network.world.countSharedFetch(m.request, response)
	m.network.world.countSharedTxn(m.request, response)
	c := m.call
	c.Fate, c.Cause = callstream.Lost, cause
	if response != nil {
		c.Fate, c.Response, c.AnsweredAt = callstream.Answered, response, time.Now()
	}
	c.Owner.Settled(c)
}

// commits reports whether a request may be the moment at which a command takes effect.
func commits(r *kvpb.Request) bool { return request.Writes(r) && r.GetTxnPrepare() == nil }

// answer is the response of a store. One that is no refusal may follow an effect or not.
func (w *world) answer(store ident.StoreID, r *kvpb.Request) *kvpb.Response {
	if w.odds(w.faults.refusal) {
		return w.refusal()
	}
	if request.Writes(r) && w.odds(w.faults.loss) {
		return failure(kvpb.Reason_REASON_LEADERSHIP_LOST)
	}
	response := proto.CloneOf(w.snapshots.answer(w.cluster, store, r))
	if len(r.GetLargeTxn().GetRanges()) > 0 && response.GetError() == nil {
		w.count(fmt.Sprint("ranges held: ", response.GetLargeTxn().Txn.Succeeded))
	}
	w.countFreeze(r, response)
	switch {
	case response.GetError() != nil:
	case w.isBroken(r):
		return failure(kvpb.Reason_REASON_FAULT)
	case request.Writes(r) && w.odds(w.faults.loss):
		return failure(kvpb.Reason_REASON_LEADERSHIP_LOST)
	case r.GetGet().GetUnconfirmed():
		return w.mayOutdate(string(r.GetGet().Key), response)
	case r.GetFetch().GetUnconfirmed():
		return w.mayOutdate(fmt.Sprint(r.Target, r.GetFetch()), response)
	}
	return response
}

func (w *world) refusal() *kvpb.Response {
	reasons := []kvpb.Reason{kvpb.Reason_REASON_BUSY, kvpb.Reason_REASON_NOT_LEADER, kvpb.Reason_REASON_SHUTTING_DOWN}
	response := failure(reasons[w.intN(len(reasons))])
	if d := response.GetError(); d.Reason == kvpb.Reason_REASON_BUSY && w.odds(2) {
		d.RetryAfterMs = kvpb.ShedRetryMs
	}
	return response
}

// isBroken lets a shard break at a commit, for so long that the question about its outcome fails too.
func (w *world) isBroken(r *kvpb.Request) bool {
	odds := w.faults.broken
	if r.GetTxnDecide() != nil { // these are few, and the hardest case
		odds /= 16
	}
	shard, breaks := ident.ShardID(r.Target.Shard), commits(r) && w.odds(odds)
	w.mu.Lock()
	defer w.mu.Unlock()
	if breaks {
		w.brokenUntil[shard] = time.Now().Add(25 * time.Millisecond)
	}
	return time.Now().Before(w.brokenUntil[shard])
}

func (w *world) mayOutdate(key string, current *kvpb.Response) *kvpb.Response {
	outdate := w.odds(w.faults.outdated)
	w.mu.Lock()
	defer w.mu.Unlock()
	if earlier := w.earlierReads[key]; outdate && earlier != nil {
		w.counts["outdated"]++
		return proto.CloneOf(earlier)
	}
	w.earlierReads[key] = proto.CloneOf(current)
	return current
}

func failure(reason kvpb.Reason) *kvpb.Response {
	return kvpb.ErrorResponse(kvpb.Detail(reason, "injected %v", reason))
}
