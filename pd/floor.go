package pd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// floorWatch finds out whether a cluster below level.Oldest has been stopped and upgraded, or still runs an older
// release. A new leader must know that before it raises the cluster, because the raise is final, and makes older
// stores exit.
//
// The leader has no term meanwhile, so it serves nothing and tells no process a level (L21). It answers every call with
// Unavailable, on which the processes of all releases keep running and call again. Their calls show their releases:
//
//   - One process that does not support the floor makes the driver exit (L20).
//   - Otherwise the driver raises the cluster once a store has called, and all running processes have had time to call.
//
// Absent processes do not block the raise. They are refused if they return too old (L10, L17).
type floorWatch struct {
	cluster ident.ClusterID
	from    level.Level
	stores  []meta.Store
	began   time.Time
	timing  floorTiming

	mu sync.Mutex
	// called holds the data directories of the stores that have called, and support the floor.
	called map[string]bool
	// older names the first caller that does not support the floor.
	older error
}

// floorTiming says how long a leader waits for older processes to call.
type floorTiming struct {
	// least applies once every store has called, and most until then.
	least, most time.Duration
}

// awaitFloor waits until the cluster may be raised to level.Oldest. It returns at once if the cluster has that level,
// and fails with level.ErrBelowFloor if an older process runs.
func (s *Server) awaitFloor(ctx context.Context, metaTerm *meta.Term, id ident.ClusterID) error {
	from, err := metaTerm.Level(ctx)
	if err != nil || from >= level.Oldest {
		return err
	}
	records, err := metaTerm.Read(ctx)
	if err != nil {
		return err
	}
	w := &floorWatch{cluster: id, from: from, stores: records.Stores, began: time.Now(), timing: s.config.floorTiming, called: map[string]bool{}}
	s.floor.Store(w)
	s.campaignErr.Store(nil)
	s.log.Info("the cluster must be raised before it serves; waiting for its stores", "from", from, "to", level.Oldest)
	for tick := time.Tick(floorCheckInterval); ; {
		due, err := w.due(time.Now())
		if err != nil {
			return err
		}
		if due {
			break
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if err := meta.CheckDrivers(ctx, s.etcd); err != nil {
		return err
	}
	_, err = w.due(time.Now()) // CheckDrivers may have taken seconds
	return err
}

// raiseToFloor stores level.Oldest, unless the cluster has that level. It must follow awaitFloor. It must also follow
// ExtendHistory, because an earlier write could make an outdated etcd look up to date.
func (t *term) raiseToFloor(ctx context.Context) error {
	from, err := t.metaTerm.Level(ctx)
	if err != nil || from >= level.Oldest {
		return err
	}
	if err := t.metaTerm.RaiseLevel(ctx, level.Oldest); err != nil {
		return err
	}
	t.logRaise(from, level.Oldest)
	return nil
}

// watchOlderDrivers fails with level.ErrBelowFloor if drivers of an older release run a cluster below the floor. It
// runs on every driver, because a follower gets no calls by which it could tell.
func (s *Server) watchOlderDrivers(ctx context.Context) error {
	for tick := time.Tick(olderDriversInterval); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return nil
		}
		if e := s.election.Load(); e == nil || !slices.ContainsFunc(e.All, meta.Candidate.ServesBelowFloor) {
			continue
		}
		// After another error the next tick tries again. The election's loop logs problems with etcd.
		if err := meta.CheckDrivers(ctx, s.etcd); errors.Is(err, level.ErrBelowFloor) {
			return err
		}
	}
}

// due reports whether the cluster may be raised now. It fails if an older process has called.
func (w *floorWatch) due(now time.Time) (bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	wait := w.timing.least
	if slices.ContainsFunc(w.stores, func(s meta.Store) bool { return !isRemoved(s) && !w.called[s.DirectoryId] }) {
		wait = w.timing.most
	}
	return len(w.called) > 0 && now.Sub(w.began) >= wait, w.older
}

func isRemoved(s meta.Store) bool { return s.State == metapb.StoreState_STORE_STATE_REMOVED }

// floorUnary refuses the unary calls for the leader while it waits to raise the cluster.
func (s *Server) floorUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	w := s.floor.Load()
	if w == nil || !needsLeader(info.FullMethod) {
		return handle(ctx, req)
	}
	s.noteRelease(ctx, w, req)
	return nil, w.refusal()
}

// floorStream refuses the streams to the leader while it waits to raise the cluster.
func (s *Server) floorStream(srv any, in grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	w := s.floor.Load()
	if w == nil || !needsLeader(info.FullMethod) {
		return handle(srv, in)
	}
	newRequest, _, err := client.Messages(info.FullMethod)
	if err != nil {
		return err
	}
	first := newRequest()
	if err := in.RecvMsg(first); err != nil {
		return err
	}
	s.noteRelease(in.Context(), w, first)
	return w.refusal()
}

// noteRelease tells the watch which release the first message of a call shows, if it comes from a store or a router.
func (s *Server) noteRelease(ctx context.Context, w *floorWatch, first any) {
	if s.config.TLS.RequireRole && !s.originOf(ctx).Node {
		return // a driver without that flag has forwarded the call
	}
	switch m := first.(type) {
	case *pdpb.RegisterRequest:
		w.noteStore(m)
	case *pdpb.StoreReport:
		w.noteStore(m.Identity)
	case *pdpb.OfferRecordsRequest:
		w.noteStore(m.Identity)
	case *pdpb.WatchRoutesRequest:
		w.noteRouter(client.CallerOf(ctx).Cluster, s.routerCaller(ctx).Addr, m.NewestLevel)
	case *pdpb.RouterReport:
		w.noteRouter(client.CallerOf(ctx).Cluster, s.routerCaller(ctx).Addr, m.NewestLevel)
	}
}

func (w *floorWatch) noteStore(identity *pdpb.RegisterRequest) {
	directory := identity.GetDirectoryId()
	removed := slices.ContainsFunc(w.stores, func(s meta.Store) bool { return s.DirectoryId == directory && isRemoved(s) })
	if directory == "" || removed || w.isForeign(ident.ClusterID(identity.Cluster)) {
		return
	}
	name := "the store at " + phrase.Printable(identity.Addr)
	if identity.Store != 0 {
		name = fmt.Sprintf("store %d", identity.Store)
	}
	if err := level.CheckPeer(name, level.Of(identity.NewestLevel)); err != nil {
		w.noteOlder(err)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.called) < maxFloorCallers {
		w.called[directory] = true
	}
}

func (w *floorWatch) noteRouter(cluster ident.ClusterID, addr string, newest uint32) {
	switch {
	case w.isForeign(cluster):
	case newest == 0: // many releases name no level when they ask for routes
		w.noteOlder(fmt.Errorf("the router at %s does not support feature level %d, which this release needs: %w", addr, level.Oldest, level.ErrBelowFloor))
	default:
		w.noteOlder(level.CheckPeer("the router at "+addr, level.Of(newest)))
	}
}

// isForeign reports whether a caller belongs to another cluster. A driver without stores may have lost its records,
// and with them the ID of its callers' cluster.
func (w *floorWatch) isForeign(caller ident.ClusterID) bool {
	return len(w.stores) > 0 && w.cluster.Conflicts(caller)
}

func (w *floorWatch) noteOlder(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.older == nil {
		w.older = err
	}
}

// refusal answers a call. Once a store has called, the wait has an end, so clients are told to wait beyond their
// timeouts.
func (w *floorWatch) refusal() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	why := fmt.Sprintf("the cluster must first be raised from feature level %d to %d", w.from, level.Oldest)
	if len(w.called) == 0 {
		return status.Error(codes.Unavailable, why+", which needs a store: start the stores with this release")
	}
	return client.NotYet(why)
}
