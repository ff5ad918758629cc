package pubsub

import (
	"context"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/proto/relaypb"
)

const cannotReach = "cannot forward published messages, cursors and the use of quotas to a router"

// peer is another router. One goroutine sends requests to the peer, one at a time. While a request is in flight, new
// operations are collected for the next request.
type peer struct {
	mesh     *Mesh
	id, addr string
	client   relaypb.RelayClient
	ready    chan struct{}
	listed   bool // the placement driver lists the peer; guarded by Mesh.mu
	// servesRedis is false for a router without a Redis port. Only claims and reports of quota usage are sent to such
	// a router.
	servesRedis bool

	mu    sync.Mutex
	queue []*batch // the batches to send; the first may already be in flight
	bytes int
	// lagging is set if the peer has failed or answered late. Messages for the peer are still queued, but clients do
	// not wait for its answers.
	lagging bool

	askedAt time.Time // when the request in flight was sent
	// Every request also probes whether the peer is up. probedAt is the send time of the last probe that has ended,
	// with either a response or an error.
	probedAt time.Time
	sentinel *relaypb.Sentinel // the peer's Redis and Sentinel addresses, from its last response
	// choices says which router the peer, acting as a Redis Sentinel, last named as the master of each namespace.
	choices *relaypb.Choices

	lease       lease
	gap         gap
	unsent      *recent // the [backlog] from before the peer was known, until its first response
	usesNoQuota bool    // the peer's last response has said so, and no report of usage has contradicted it

	receiving  sync.Mutex
	received   uint64 // the sequence number of the last request from the peer
	receivedAt time.Time
	hasCalled  chan struct{} // closed by the first request from the peer

	accepting   sync.Mutex // makes the request that repeats a gap wait until its subscribers are evicted
	acceptedGap uint64     // the number of the last gap that the peer has reported
}

// batch holds the operations of one request to another router, and later their results. Once "sealed" is true, no
// more operations may be added. peer.mu guards the fields.
type batch struct {
	ops     []*relaypb.Op
	bytes   int
	sealed  bool
	results []*relaypb.Result
	done    chan struct{}
}

// release stores the batch's results, and wakes the clients that wait for them. Only the first call has an effect.
func (b *batch) release(results []*relaypb.Result) {
	if !b.released() {
		b.results = results
		close(b.done)
	}
}

func (b *batch) released() bool {
	select {
	case <-b.done:
		return true
	default:
		return false
	}
}

func (p *peer) enqueue(op *relaypb.Op) (_ part, awaited bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.enqueueLocked(op)
}

func (p *peer) enqueueLocked(op *relaypb.Op) (_ part, awaited bool) {
	size := sizeOf(op)
	switch {
	case p.lagging && !usefulLate(op.Verb):
		return part{}, false
	case p.lagging && p.bytes+size > maxLagBytes:
		p.drop(op)
		return part{}, false
	}
	b := p.batchFor(size)
	b.ops = append(b.ops, op)
	b.bytes += size
	p.bytes += size
	// If the operation has a large result, add no more operations to this batch. A response has room for only one
	// large result.
	b.sealed = hasLargeResult(op.Verb)
	signal(p.ready)
	return part{p, b, len(b.ops) - 1}, !p.lagging
}

func usefulLate(v relaypb.Verb) bool {
	return v == relaypb.Verb_VERB_PUBLISH || v == relaypb.Verb_VERB_BEGIN_FLUSH || v == relaypb.Verb_VERB_END_FLUSH
}

func hasLargeResult(v relaypb.Verb) bool {
	return v == relaypb.Verb_VERB_LIST || v == relaypb.Verb_VERB_LIST_MATCHING || v == relaypb.Verb_VERB_GET_SCRIPT ||
		v == relaypb.Verb_VERB_GET_CURSOR
}

// batchFor returns the batch that can take an operation of this size, and starts a new one if necessary. The
// caller holds p.mu.
func (p *peer) batchFor(size int) *batch {
	if n := len(p.queue); n == 0 || p.queue[n-1].sealed || p.queue[n-1].bytes+size > maxBatchBytes {
		p.queue = append(p.queue, &batch{done: make(chan struct{})})
	}
	return p.queue[len(p.queue)-1]
}

// run sends the queued batches to the peer until the mesh closes or the peer is removed.
func (p *peer) run() {
	m, warned := p.mesh, false
	probe := time.NewTimer(0)
	defer probe.Stop()
	for m.ctx.Err() == nil {
		results, err := p.send(p.next())
		if err != nil {
			if m.ctx.Err() != nil || m.removeIfGone(p) {
				return
			}
			p.discard()
			if !warned {
				m.config.Log.Warn(cannotReach+"; check that it runs, and its --advertise-peer-addr",
					"router", p.addr, "cause", dial.Explain(err.Error()))
			}
			warned = true
			continue
		}
		if warned {
			m.config.Log.Info("forwarding to a router again", "router", p.addr)
			warned = false
		}
		if idle := p.complete(results); idle {
			probe.Reset(m.probeInterval(p))
			select {
			case <-p.ready:
			case <-probe.C:
			case <-m.ctx.Done():
			}
		}
	}
}

// probeInterval returns how long the connection to a peer may be silent.
func (m *Mesh) probeInterval(p *peer) time.Duration {
	m.mu.RLock()
	defer m.mu.RUnlock()
	switch {
	case m.sentinel.describe != nil:
		return sentinelProbeInterval
	case !p.listed: // a failed probe removes the peer
		return m.config.RetryTime
	}
	// These probes only serve the log and the metrics. A router sends one in each RetryTime on average, however many
	// peers it has.
	return m.config.RetryTime * time.Duration(len(m.peers))
}

// next returns the operations for the next request to the peer. They come from the first queued batch, which then
// accepts no more operations. If nothing is queued, the result is empty. An empty request only checks that the peer
// is up.
func (p *peer) next() []*relaypb.Op {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.ready:
	default:
	}
	if len(p.queue) == 0 {
		p.batchFor(0)
	}
	p.queue[0].sealed = true
	return p.queue[0].ops
}

// send sends operations to the peer in one request, and retries for up to Config.RetryTime.
func (p *peer) send(ops []*relaypb.Op) ([]*relaypb.Result, error) {
	m := p.mesh
	ctx, cancel := context.WithTimeout(m.ctx, m.config.RetryTime)
	defer cancel()
	request := &relaypb.ForwardRequest{Cluster: m.cluster.Load(), Token: m.token, Receiver: p.id, Sequence: m.sequence.Add(1), Ops: ops}
	var cause error
	for {
		request.ChoicesVersion = p.choicesVersion()
		request.WantsLease, request.InterestsVersion = p.leaseRequest()
		request.Gap = p.unconfirmedGap()
		sentAt := time.Now()
		p.recordRequest()
		response, err := p.client.Forward(ctx, request)
		p.recordResponse(response)
		if err == nil {
			p.confirmGap(request.Gap)
			p.acceptGap(response.Gap)
			p.catchUp(time.Duration(response.SubscribedForUs)*time.Microsecond, sentAt)
			if request.WantsLease {
				p.acceptLease(response.Lease, sentAt)
			}
			return response.Results, nil
		}
		if cause == nil { // keep the first error, because the last may be only a timeout
			cause = err
		}
		p.markLagging()
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
			return nil, cause
		}
	}
}

// complete delivers the results of the first batch and removes it. It reports whether the queue is now empty.
func (p *peer) complete(results []*relaypb.Result) (idle bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.queue[0]
	b.release(results)
	p.queue[0] = nil
	p.queue = p.queue[1:]
	p.bytes -= b.bytes
	p.lagging = p.lagging && p.bytes > maxBatchBytes
	return len(p.queue) == 0
}

// markLagging marks the peer as slow, so that clients stop waiting for its answers. Their messages stay queued.
func (p *peer) markLagging() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lagging {
		return
	}
	// Mark the peer as lagging, and wake the clients that wait for its answers. The mark is set inside the loop on
	// purpose: a peer with an empty queue has caught up.
	for _, b := range p.queue {
		p.lagging, b.sealed = true, true
		b.release(nil)
	}
}

// discard drops the operations that are queued for an unreachable peer.
func (p *peer) discard() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range p.queue {
		for _, op := range b.ops {
			p.drop(op)
		}
	}
	p.queue, p.bytes = nil, 0
	if p.unsent != nil {
		p.unsent = nil
		p.dropUnknown()
	}
}

func (p *peer) isLagging() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lagging
}

// isBehind reports whether too many bytes are queued for the peer. If so, Mesh.Notify drops new operations for it.
func (p *peer) isBehind() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes > maxLagBytes
}
