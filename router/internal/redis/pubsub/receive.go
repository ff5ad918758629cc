package pubsub

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/relaypb"
)

// Forward runs the operations that another router has sent. The sending router has already checked its clients'
// permissions.
func (m *Mesh) Forward(ctx context.Context, r *relaypb.ForwardRequest) (*relaypb.ForwardResponse, error) {
	p, err := m.authenticate(ctx, r)
	if err != nil {
		return nil, err
	}
	response := &relaypb.ForwardResponse{Sentinel: m.ownSentinel(), Choices: m.ownChoicesUnless(r.ChoicesVersion), UsesNoQuota: m.usesNoQuota.Load()}
	// A lagging router would not answer announcements, so each of them would have to outwait its lease.
	if r.WantsLease && !p.isLagging() {
		response.Lease = m.hub.interests.grant(p, r.InterestsVersion)
	}
	response.Gap = p.unconfirmedGap()
	response.SubscribedForUs = m.hub.interests.subscribedFor().Microseconds()
	p.acceptGap(r.Gap)
	p.receiving.Lock()
	defer p.receiving.Unlock()
	if r.Sequence <= p.received {
		return response, nil
	}
	if p.received == 0 {
		close(p.hasCalled)
	}
	p.received = r.Sequence
	p.receivedAt = time.Now()
	for _, op := range r.Ops {
		response.Results = append(response.Results, p.receive(op))
	}
	return response, nil
}

// receive runs an operation that the peer has sent.
func (p *peer) receive(op *relaypb.Op) *relaypb.Result {
	switch op.Verb {
	case relaypb.Verb_VERB_ANNOUNCE:
		p.acceptAnnouncement(op.Interests)
		return &relaypb.Result{Count: 1}
	case relaypb.Verb_VERB_REPORT_USAGE:
		p.acceptUsage(op.Usage)
		return &relaypb.Result{}
	default:
		return p.mesh.run(op)
	}
}

func (m *Mesh) authenticate(ctx context.Context, r *relaypb.ForwardRequest) (*peer, error) {
	if !m.config.IsNode(ctx) {
		return nil, m.refuse(ctx, codes.PermissionDenied, "this call needs a node certificate: issue one with miructl certs issue node")
	}
	if r.Receiver != m.id {
		return nil, m.refuse(ctx, codes.FailedPrecondition,
			"another router answers at this address: unless one has just restarted, give each its own --advertise-peer-addr")
	}
	// The caller may be a new router that this router does not know yet. A new router starts with a small probe, so
	// let small requests wait for an updated list of routers. If large requests waited too, unknown callers could tie
	// up memory.
	const maxProbeBytes = 256
	p := m.findPeer(ctx, idOf(r.Token), r.SizeVT() <= maxProbeBytes)
	if p == nil || r.Cluster != m.cluster.Load() {
		return nil, m.refuse(ctx, codes.PermissionDenied, "the placement driver has not listed the caller as a router of this cluster")
	}
	return p, nil
}

func (m *Mesh) refuse(ctx context.Context, code codes.Code, cause string) error {
	if m.config.OnRefusal != nil {
		m.config.OnRefusal(ctx, cause)
	}
	return status.Error(code, cause)
}

func (m *Mesh) findPeer(ctx context.Context, id string, wait bool) *peer {
	deadline := time.Now().Add(m.config.MaxWait)
	for {
		m.mu.RLock()
		p, changed := m.peers[id], m.changed
		m.mu.RUnlock()
		if p != nil || !wait {
			return p
		}
		select {
		case <-changed:
		case <-time.After(time.Until(deadline)):
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}
