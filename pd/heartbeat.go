package pd

import (
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// heartbeatStream serves one store's heartbeat stream while this driver leads. One goroutine receives the store's
// reports, and another sends the responses. The two share the cluster.View and the "heard" channel.
type heartbeatStream struct {
	*term
	stream  pdpb.PD_HeartbeatServer
	session cluster.Session
	// The channel "heard" wakes the sending goroutine when a report arrives from the store. It carries the version of
	// the store's list of all stores, so that an outdated list can be replaced. Only the latest value is kept.
	heard chan uint64
	feed  *copyFeed
}

// Heartbeat implements pdpb.PDServer. It receives one store's reports and sends it instructions, until the stream
// breaks or this driver stops leading.
func (s *service) Heartbeat(stream pdpb.PD_HeartbeatServer) error {
	t, err := s.leading()
	if err != nil {
		return err
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	if err := t.checkStore(first.Identity); err != nil {
		return err
	}
	if err := t.checkHeartbeat(first.Identity); err != nil {
		return s.statusOf(t, err)
	}
	h := &heartbeatStream{term: t, stream: stream, heard: make(chan uint64, 1)}
	h.feed = &copyFeed{term: t, store: first.Identity, trusted: s.server.originOf(stream.Context()).Trusted}
	t.withView(func(v *cluster.View) { h.session, err = v.Connect(first.Identity) })
	if err != nil {
		t.log.Warn("refused a heartbeat", "addr", first.GetIdentity().GetAddr(), "cause", err)
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	defer t.withView(func(v *cluster.View) { v.Hangup(h.session) })
	// Send this driver's term number before reading any report, so that the store ignores earlier drivers from now
	// on. Otherwise a late instruction from an earlier driver could change the store after it has reported, and this
	// driver would act on a stale report.
	if err := stream.Send(&pdpb.Orders{Term: t.metaTerm.Number(), Copy: &pdpb.RecordsCopy{}, Readiness: &pdpb.StoreReadiness{}}); err != nil {
		return err
	}
	received := make(chan error, 1)
	go func() { received <- h.receive() }()
	if err := h.respond(received); err != nil {
		return s.statusOf(t, err)
	}
	return s.server.notLeader()
}

// receive handles the store's reports until the stream breaks or a report is refused. It never returns nil.
func (h *heartbeatStream) receive() error {
	defer h.feed.close()
	for {
		report, err := h.stream.Recv()
		if err != nil {
			return err
		}
		if err := h.feed.observe(report.Copy); err != nil {
			return err
		}
		if err := h.handleReport(report); err != nil {
			return err
		}
	}
}

func (h *heartbeatStream) handleReport(report *pdpb.StoreReport) (err error) {
	var before, after *pdpb.RouteVersion
	var due bool
	h.withView(func(v *cluster.View) {
		before = v.RouteVersion()
		err = v.ApplyReport(h.session, report, time.Now())
		after = v.RouteVersion()
		answered := h.verifier.ApplyReport(h.session, report.Verify, time.Now())
		due = answered || v.NeedsCoordinator(h.session, time.Now())
	})
	if err != nil {
		return err
	}
	h.metrics.reports.Inc()
	if before.Counter != after.Counter {
		h.routes.notify()
	}
	if due {
		h.wakeCoordinator()
	}
	select {
	case <-h.heard:
	default:
	}
	h.heard <- report.StoresVersion // cannot block: only this goroutine sends on the channel
	return nil
}

// respond is the sending loop of a heartbeat stream. It answers each report from the store. It also sends a response
// when h.instructions signals a change, if there is anything to send. A response holds the store's instructions, and
// the list of stores if that has changed. The loop ends without an error when this driver stops leading.
func (h *heartbeatStream) respond(received <-chan error) error {
	var known, sentRevision uint64
	for {
		changed := h.instructions.listen()
		reported := false
		select {
		case version := <-h.heard:
			known = max(known, version)
			reported = true
		case <-changed:
		case err := <-received:
			return err
		case <-h.ctx.Done():
			return nil
		}
		resp := h.due(known)
		var err error
		if resp.Copy, err = h.feed.next(); err != nil {
			return err
		}
		// Send the revision of the access policy only after the store's first report on this stream. That report may
		// reveal that the store has newer records than etcd. The driver's policy would then be outdated, and the
		// store must not rely on it. Nor may the store announce a revision that routers cannot get yet (L18).
		if (reported || sentRevision > 0) && h.servesRouters() {
			policy := h.policy.Load().Record()
			resp.AccessRevision, resp.AccessAdditions = policy.Revision, access.TrailingAdditions(policy)
		}
		if !reported && len(resp.Orders)+len(resp.KeptCalls) == 0 && len(resp.Stores) == 0 && resp.Copy.Version == 0 && resp.AccessRevision == sentRevision {
			continue
		}
		h.withView(func(v *cluster.View) { resp.Readiness = v.StoreReadiness(h.session, time.Now()) })
		if err := h.stream.Send(resp); err != nil {
			return err
		}
		known, sentRevision = max(known, resp.StoresVersion), resp.AccessRevision
		h.metrics.countInstructions(resp.Orders)
	}
}

func (h *heartbeatStream) due(known uint64) *pdpb.Orders {
	resp := &pdpb.Orders{KeptCalls: h.keptCalls.takeUnsent(h.feed.store.Store), ResetTime: h.resetsTime()}
	h.withView(func(v *cluster.View) {
		resp.Term = v.RouteVersion().Revision
		resp.Orders = append(v.Instructions(h.session), h.verifier.Instructions(h.session, time.Now())...)
		resp.Level = uint32(v.Level())
		resp.TxnSyncOff = v.TxnSyncOff()
		resp.Durability = v.Durability().Stored()
		if v.StoresVersion() > known {
			resp.StoresVersion, resp.Stores = v.Stores()
			resp.Stores = h.relocation.Confirmed(resp.Stores)
		}
	})
	return resp
}
