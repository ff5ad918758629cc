package pd

import (
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// heartbeatStream is one store's stream in a term. One goroutine receives reports, another
// responds; they share the view and heard.
type heartbeatStream struct {
	*term
	stream  pdpb.PD_HeartbeatServer
	session cluster.Session
	// heard carries the version of the store list that the latest report knew.
	// A report that comes before the last was answered replaces it.
	heard chan uint64
}

// Heartbeat implements pdpb.PDServer.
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
	b := &heartbeatStream{term: t, stream: stream, heard: make(chan uint64, 1)}
	t.withView(func(v *cluster.View) { b.session, err = v.Connect(first.Identity) })
	if err != nil {
		t.log.Warn("refused a heartbeat", "addr", first.GetIdentity().GetAddr(), "cause", err)
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	defer t.withView(func(v *cluster.View) { v.Hangup(b.session) })
	// The store must ignore earlier drivers before it reports anything to act on.
	if err := stream.Send(&pdpb.Orders{Term: t.won.Revision()}); err != nil {
		return err
	}
	received := make(chan error, 1)
	go func() { received <- b.receive() }()
	if err := b.answer(received); err != nil {
		return s.answer(t, err)
	}
	return s.server.notLeader()
}

// receive hears one report after another until the stream breaks or a report is
// refused. It never returns nil.
func (b *heartbeatStream) receive() error {
	for {
		report, err := b.stream.Recv()
		if err != nil {
			return err
		}
		if err := b.handleReport(report); err != nil {
			return err
		}
	}
}

func (b *heartbeatStream) handleReport(report *pdpb.StoreReport) (err error) {
	var before, after *pdpb.RouteVersion
	var due bool
	b.withView(func(v *cluster.View) {
		before = v.RouteVersion()
		err = v.Hear(b.session, report, time.Now())
		after, due = v.RouteVersion(), v.Stirs(b.session, time.Now())
	})
	if err != nil {
		return err
	}
	b.metrics.reports.Inc()
	if before.Counter != after.Counter {
		b.routes.notify()
	}
	if due {
		b.wakeCoordinator()
	}
	select {
	case <-b.heard:
	default:
	}
	b.heard <- report.StoresVersion // has room: only this goroutine fills it
	return nil
}

// answer sends instructions, and the store list if it changed, after each report and whenever
// records change. It returns nil when the term is over.
func (b *heartbeatStream) answer(received <-chan error) error {
	var known uint64
	for {
		changed := b.orders.listen()
		asked := false
		select {
		case version := <-b.heard:
			known, asked = max(known, version), true
		case <-changed:
		case err := <-received:
			return err
		case <-b.ctx.Done():
			return nil
		}
		orders := b.due(known)
		if !asked && len(orders.Orders) == 0 && len(orders.Stores) == 0 {
			continue
		}
		if err := b.stream.Send(orders); err != nil {
			return err
		}
		known = max(known, orders.StoresVersion)
		b.metrics.countOrders(orders.Orders)
	}
}

func (b *heartbeatStream) due(known uint64) *pdpb.Orders {
	orders := &pdpb.Orders{}
	b.withView(func(v *cluster.View) {
		orders.Term, orders.Orders = v.RouteVersion().Revision, v.Orders(b.session)
		orders.Level = uint32(v.Level())
		if version, stores := v.Stores(); version > known {
			orders.StoresVersion, orders.Stores = version, stores
		}
	})
	return orders
}
