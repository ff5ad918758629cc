package pd

import (
	"context"
	"slices"
	"time"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// AttachRouter implements pdpb.PDServer. It receives a router's status reports, and lists the router as running while
// the stream is open. It refuses a router that gets no routes, so that clients do not discover that router. A router
// of an older release then exits, which is the only way to keep it from serving with its last routes and users.
func (s *service) AttachRouter(stream pdpb.PD_AttachRouterServer) error {
	t, err := s.leading()
	if err != nil {
		return err
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	router := s.server.reportingRouter(stream.Context(), first)
	if err := router.admit(t, t.policy.Load()); err != nil {
		return err
	}
	var attached cluster.Attachment
	t.withView(func(v *cluster.View) { attached = v.AttachRouter(first) })
	t.routes.notify()
	t.log.Info("router attached", "addr", first.GrpcAddr)
	defer func() {
		t.withView(func(v *cluster.View) { v.DetachRouter(attached) })
		t.routes.notify()
		t.log.Info("router detached", "addr", first.GrpcAddr)
	}()

	received := make(chan error, 1)
	go func() { received <- t.receiveRouter(stream, attached, router) }()
	select {
	case err := <-received:
		return err
	case <-t.ctx.Done():
		return s.server.notLeader()
	}
}

// receiveRouter applies reports until the stream breaks, or the router stops or is refused.
func (t *term) receiveRouter(stream pdpb.PD_AttachRouterServer, attached cluster.Attachment, router callingRouter) error {
	for {
		if err := stream.Send(&pdpb.RouterAck{WantsState: true}); err != nil { // routers of 1.0.0-rc.4 read it
			return err
		}
		report, err := stream.Recv()
		if err != nil {
			return err
		}
		state := report.State
		// Take the router's State out of the report. Each change of a report is broadcast to all routers, and a
		// change of State alone should not cause a broadcast.
		report.State = nil
		t.handleRouter(attached, report, state)
		if state.GetStopping() {
			// If the router is stopping, save the list of routers to etcd at once. This driver may be stopped next,
			// and the next leader would otherwise report the router as missing. If the write fails, the coordinator
			// tries again.
			return t.runOnCoordinator(stream.Context(), func(c *coordinator) error { return c.storeRoster(t.ctx) })
		}
		if err := router.admit(t, t.policy.Load()); err != nil {
			return err
		}
	}
}

func (t *term) handleRouter(attached cluster.Attachment, report *pdpb.RouterReport, state *pdpb.RouterState) {
	var routesChanged, joined bool
	t.withView(func(v *cluster.View) {
		before := v.RouteVersion().Counter
		v.UpdateRouter(attached, report)
		joined = v.ApplyRouterState(attached, state, time.Now())
		routesChanged = v.RouteVersion().Counter != before
	})
	t.routerStates.notify()
	if routesChanged {
		t.routes.notify()
	}
	modeChanged := t.mode.apply(state.GetMode())
	if joined || modeChanged || state.GetKeyspacesFree() {
		t.wakeCoordinator()
	}
}

// awaitRouters waits for the routers to confirm the current access policy, and returns those that do not confirm in
// time. It gives up halfway to the deadline of ctx at the latest. Otherwise the administrator's call could time out,
// and a change that is already stored would seem to have failed.
func (t *term) awaitRouters(ctx context.Context) (unconfirmed []*pdpb.UnconfirmedRouter) {
	revision, wait := t.policy.Load().Record().Revision, confirmTimeout
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	for timeout := time.After(wait); ; {
		changed := t.routerStates.listen()
		var expected bool
		t.withView(func(v *cluster.View) { unconfirmed, expected = v.Unconfirmed(revision, time.Now()) })
		if !expected {
			return unconfirmed
		}
		select {
		case <-changed:
		case <-timeout:
			return unconfirmed
		}
	}
}

// ForgetRouter implements pdpb.PlacementServer. It removes a missing router from the list of expected routers, so
// that it no longer appears in cluster health or blocks a raise of the feature level.
func (a *admin) ForgetRouter(ctx context.Context, req *pdpb.ForgetRouterRequest) (*pdpb.ForgetRouterResponse, error) {
	return &pdpb.ForgetRouterResponse{}, a.do(ctx, func(c *coordinator) error {
		var missing bool
		c.withView(func(v *cluster.View) { missing = v.ForgetRouter(req.Addr, time.Now()) > 0 })
		unknown := meta.Refuse("no router at %.300q is missing: miructl cluster health names those that are", req.Addr)
		if err := c.checkRemoval(ctx, missing, unknown); err != nil {
			return err
		}
		return c.storeRoster(ctx)
	})
}

// loadRoster reads the list of routers that an earlier leading driver has stored in etcd, and adds them to the
// cluster state in memory.
func (c *coordinator) loadRoster(ctx context.Context) (err error) {
	c.roster, err = c.metaTerm.ReadRouters(ctx)
	if err != nil {
		return err
	}
	c.withView(func(v *cluster.View) {
		for _, r := range c.roster {
			v.RestoreRouter(cluster.RouterID{Addr: r.Addr, Instance: r.Instance}, r.Newest)
		}
	})
	return nil
}

// storeRoster writes the list of known routers to etcd if it has changed.
func (c *coordinator) storeRoster(ctx context.Context) error {
	var roster []meta.Router
	c.withView(func(v *cluster.View) {
		v.ExpireRouters(time.Now())
		for _, id := range v.Roster() {
			roster = append(roster, meta.Router{Addr: id.Addr, Instance: id.Instance, Newest: v.RouterLevel(id)})
		}
	})
	if !c.rosterUnknown && slices.Equal(roster, c.roster) {
		return nil
	}
	err := c.metaTerm.WriteRouters(ctx, roster)
	c.roster, c.rosterUnknown = roster, err != nil
	return err
}
