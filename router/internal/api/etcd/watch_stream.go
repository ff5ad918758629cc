package etcd

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// watchStream is one call of Watch. Its goroutine sends all responses. A second one receives the requests, and reads the
// head for new watches. A third one runs while a watch is behind, so that the others need not wait for the store.
type watchStream struct {
	server         *Server
	space          *space
	caller         *guard.Caller
	wire           pb.Watch_WatchServer
	end            context.CancelCauseFunc
	requiresLeader bool
	woken          chan struct{}
	caughtUp       chan *delivery

	// The follower's lock guards these fields.
	marked      []*watch // pending watches for the next turn
	progressDue bool

	// The stream's goroutine owns the other fields.
	follower *follower // nil without watches
	watches  map[int64]*watch
	// compacted has the IDs of the watches that have ended as compacted, until the client cancels them.
	compacted map[int64]bool
	// mostWatches is the size for which those maps and "turn" have grown.
	mostWatches int
	nextID      int64
	rights      guard.Rights // under which the watches were last checked
	// newest is the highest revision of any response so far. Progress is never reported below it.
	newest int64
	// latestStart is the highest revision that a watch has asked to start at.
	latestStart int64
	// checkedJumps is the number of jumps up to which no watch starts at a skipped revision.
	checkedJumps uint64
	// behind has the pending watches that need the store or more memory. The first is being served.
	behind []*watch
	// owing counts the watches with owesEvents.
	owing int
	// ticker is nil until a watch asks for periodic progress.
	ticker  *time.Ticker
	ticks   <-chan time.Time
	tickDue bool
	turn    []dueWatch // reused
}

// noWatch is the ID in a refused creation, and in progress that concerns all watches.
const noWatch = -1

// watchRequest is a client's request. A creation comes with a head that was read after its arrival and a place,
// or with a refusal.
type watchRequest struct {
	*pb.WatchRequest

	head    head
	place   place
	refusal error
}

func (s *watchStream) serve(ctx context.Context) (err error) {
	defer s.close()
	requests := make(chan watchRequest)
	go func() {
		if err := s.receive(ctx, requests); !errors.Is(err, io.EOF) {
			s.end(err)
		}
	}()
	for err == nil {
		select {
		case r := <-requests:
			err = s.handle(r)
		case d := <-s.caughtUp:
			err = s.finishCatchingUp(ctx, d)
		case <-s.ticks:
			s.tickDue = true
			err = s.takeTurn(ctx)
		case <-s.woken:
			err = s.takeTurn(ctx)
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	return err
}

func (s *watchStream) close() {
	for _, w := range s.watches {
		s.remove(w)
	}
	for id := range s.compacted {
		s.forgetCompacted(id)
	}
	if s.ticker != nil {
		s.ticker.Stop()
	}
}

func (s *watchStream) receive(ctx context.Context, requests chan<- watchRequest) error {
	places := admission{stream: s}
	for {
		received, err := s.wire.Recv()
		if err != nil {
			return err
		}
		r := watchRequest{WatchRequest: received}
		if create := r.GetCreateRequest(); create != nil {
			ctx, tracked := s.server.track(ctx, "Watch", create)
			r.refusal = s.server.persist(ctx, call{name: "watch", keys: 1, bytes: proto.Size(r)}, func(ctx context.Context, _ *space) (err error) {
				r.head, err = s.space.headForWatch(ctx, create.StartRevision)
				return err
			})
			tracked.end(nil, r.refusal)
			if r.refusal == nil {
				r.place, r.refusal = places.admit(ctx, create)
			}
		}
		if r.refusal != nil && !errors.Is(r.refusal, rpctypes.ErrGRPCRequestTooLarge) && !errors.Is(r.refusal, errOverQuota) {
			return r.refusal
		}
		select {
		case requests <- r:
		case <-ctx.Done():
			s.release(r.place)
			return context.Cause(ctx)
		}
	}
}

// handle ignores an unknown request, and the cancellation of an unknown watch, as etcd does.
func (s *watchStream) handle(r watchRequest) error {
	switch {
	case r.refusal != nil:
		return s.refuse(r.refusal.Error())
	case r.GetCreateRequest() != nil:
		return s.create(r.GetCreateRequest(), r.head, r.place)
	case r.GetCancelRequest() != nil && s.hasID(r.GetCancelRequest().WatchId):
		return s.cancel(r.GetCancelRequest().WatchId)
	case r.GetProgressRequest() != nil && s.follower != nil:
		s.follower.requestProgress(s)
	}
	return nil
}

func (s *watchStream) hasID(id int64) bool { return s.watches[id] != nil || s.compacted[id] }

func (s *watchStream) cancel(id int64) error {
	revision := s.newest
	if f := s.follower; f != nil {
		f.mu.Lock()
		revision = max(revision, f.revision())
		f.mu.Unlock()
	}
	if w := s.watches[id]; w != nil {
		s.remove(w)
	} else {
		s.forgetCompacted(id)
		signal(s.woken) // to shrink
	}
	return s.wire.Send(&pb.WatchResponse{Header: s.server.header(s.space, revision), WatchId: id, Canceled: true})
}

func (s *watchStream) create(r *pb.WatchCreateRequest, h head, p place) error {
	var w *watch
	defer func() {
		if w == nil {
			s.release(p)
		}
	}()
	s.newest = max(s.newest, h.Revision)
	keys, valid := watchedKeysOf(r.Key, r.RangeEnd)
	switch {
	case r.StartRevision < 0:
		return s.refuse(rpctypes.ErrCompacted.Error())
	case !valid:
		return s.refuse("mvcc: watcher range is empty")
	}
	if err := s.authorizeWatch(keys); errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
		return s.refuse(err.Error())
	} else if err != nil {
		return err
	}
	if r.WatchId != 0 && s.hasID(r.WatchId) {
		return s.refuse("mvcc: duplicate watch ID provided on the WatchStream")
	}
	w = &watch{
		stream: s, id: s.chooseID(r.WatchId), keys: keys, floor: h.Floor, withPrevious: r.PrevKv, fragments: r.Fragment, wantsProgress: r.ProgressNotify,
		noPut: slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT), noDelete: slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE),
		backlog: backlog{next: core.After(h.Revision)}, start: r.StartRevision, place: p,
	}
	if r.StartRevision != 0 {
		w.next = core.Position{Revision: r.StartRevision}
	}
	if s.follower == nil {
		s.follower = s.server.watches.join(s, h)
	}
	if w.wantsProgress && s.ticker == nil {
		s.ticker = time.NewTicker(s.server.config.ProgressInterval)
		s.ticks = s.ticker.C
	}
	s.watches[w.id] = w
	s.mostWatches, s.latestStart = max(s.mostWatches, len(s.watches)+len(s.compacted)), max(s.latestStart, w.start)
	s.follower.add(w, h.Revision)
	if err := s.wire.Send(&pb.WatchResponse{Header: s.server.header(s.space, h.Revision), WatchId: w.id, Created: true}); err != nil {
		return err
	}
	if r.StartRevision != 0 && r.StartRevision < h.Floor {
		return s.cancelCompacted(w, h.Floor, "")
	}
	if first := h.skips.FirstStart(w.start); first != w.start {
		return s.cancelCompacted(w, first, "")
	}
	s.checkedJumps = min(s.checkedJumps, h.Jumps)
	return nil
}

func (s *watchStream) chooseID(wish int64) int64 {
	if wish != 0 {
		return wish
	}
	for s.hasID(s.nextID) {
		s.nextID++
	}
	s.nextID++
	return s.nextID - 1
}

func (s *watchStream) refuse(reason string) error {
	return s.wire.Send(&pb.WatchResponse{Header: s.server.header(s.space, s.newest), WatchId: noWatch, Created: true, Canceled: true, CancelReason: reason})
}

// cancelCompacted ends a watch that cannot get its next event. As in etcd, the header has no revision.
func (s *watchStream) cancelCompacted(w *watch, floor int64, reason string) error {
	s.remove(w)
	s.rememberCompacted(w.id)
	return s.wire.Send(&pb.WatchResponse{Header: s.server.header(s.space, 0), WatchId: w.id, Canceled: true, CompactRevision: floor, CancelReason: reason})
}

// remove leaves the watch in the stream's queues, which skip it.
func (s *watchStream) remove(w *watch) {
	w.removed = true
	s.setOwing(w, false)
	delete(s.watches, w.id)
	s.follower.remove(w)
	s.release(w.place)
	if len(s.watches) == 0 {
		s.server.watches.leave(s, s.follower)
		s.follower = nil
	}
	signal(s.woken) // It may have held back progress.
}

func (s *watchStream) setOwing(w *watch, owes bool) {
	switch {
	case owes && !w.owesEvents:
		s.owing++
	case !owes && w.owesEvents:
		s.owing--
	}
	w.owesEvents = owes
}

// takeTurn sends one response to each marked watch, with events up to the follower's present revision. Then it reports
// that revision as progress, where that is due and no event up to there is left.
func (s *watchStream) takeTurn(ctx context.Context) error {
	s.shrink()
	f := s.follower
	if err := s.checkRights(); err != nil || f == nil {
		return err
	}
	f.mu.Lock()
	revision, latest, progressDue, turn := f.revision(), f.head, s.progressDue, s.turn[:0]
	s.progressDue = false
	for _, w := range s.marked {
		turn = append(turn, f.due(w))
	}
	clear(s.marked)
	s.marked = s.marked[:0]
	f.mu.Unlock()
	s.turn = turn
	defer clear(turn)
	if err := s.cancelSkipped(latest); err != nil {
		return err
	}
	for _, due := range turn {
		if due.watch.removed {
			continue
		}
		d := delivery{follower: f, dueWatch: due, revision: revision}
		s.caller.Pace(ctx)
		if d.assemble(ctx, false) != nil {
			s.putBehind(ctx, d.watch)
		} else if err := s.deliver(&d); err != nil {
			return err
		}
	}
	if s.follower == nil {
		return nil
	}
	return s.reportProgress(revision, progressDue)
}

func (s *watchStream) putBehind(ctx context.Context, w *watch) {
	s.setOwing(w, true)
	s.behind = append(s.behind, w)
	if len(s.behind) == 1 {
		s.startCatchingUp(ctx)
	}
}

// startCatchingUp assembles the next response of the first watch that is behind. After a failure, the response is empty.
func (s *watchStream) startCatchingUp(ctx context.Context) {
	s.follower.mu.Lock()
	d := delivery{follower: s.follower, dueWatch: s.follower.due(s.behind[0]), revision: s.follower.revision()}
	s.follower.mu.Unlock()
	go func() {
		s.caller.Pace(ctx)
		if err := d.assemble(ctx, true); err != nil {
			if !mayPass(err) {
				s.end(toEtcd(err))
			}
			pause(ctx, watchRetryPause)
		}
		if d.reserved > 0 {
			defer awaitClient(ctx)()
		}
		select {
		case s.caughtUp <- &d:
		case <-ctx.Done():
			d.release()
		}
	}()
}

func (s *watchStream) finishCatchingUp(ctx context.Context, d *delivery) error {
	defer d.release()
	if !d.watch.removed {
		if err := s.deliver(d); err != nil {
			return err
		}
	}
	for served := true; len(s.behind) > 0 && (served || s.behind[0].removed); served = false {
		s.behind[0], s.behind = nil, s.behind[1:]
	}
	if len(s.behind) > 0 {
		s.startCatchingUp(ctx)
	}
	signal(s.woken)
	return nil
}

// deliver sends what has been assembled, and moves the watch past it.
func (s *watchStream) deliver(d *delivery) error {
	w, f := d.watch, s.follower
	if err := s.checkRights(); err != nil {
		d.release()
		return err
	}
	if d.compacted != 0 {
		return s.cancelCompacted(w, d.compacted, d.reason)
	}
	complete := !d.next.Before(d.end)
	if len(d.events) > 0 {
		revision := d.next.Revision - 1
		if complete {
			revision = d.revision
		}
		w.sentEvents, s.newest = true, max(s.newest, revision)
		d.sample()
		if err := s.sendEvents(d, s.server.header(s.space, revision)); err != nil {
			return err
		}
	}
	s.setOwing(w, !complete)
	f.mu.Lock()
	defer f.mu.Unlock()
	w.next, w.located, w.pending = d.next, d.located, d.next.Before(w.end)
	switch {
	case !complete && !w.located:
		f.beginSearch(w)
	case w.pending:
		s.marked = append(s.marked, w)
		if w.next.Revision <= f.revision() {
			signal(s.woken)
		}
	}
	return nil
}

// sendEvents divides a response into fragments if the watch has asked for that. They have etcd's size.
func (s *watchStream) sendEvents(d *delivery, header *pb.ResponseHeader) error {
	defer d.release()
	for events := d.events; len(events) > 0; {
		n := len(events)
		if limit := s.server.config.MaxRequestBytes + messageSlackBytes; d.watch.fragments && d.bytes >= limit {
			n = eventsWithin(events, limit-proto.Size(&pb.WatchResponse{Header: header, WatchId: d.watch.id, Fragment: true}))
		}
		if n == len(events) {
			d.release() // The listener charges what it is given.
		}
		if err := s.wire.Send(&pb.WatchResponse{Header: header, WatchId: d.watch.id, Events: events[:n], Fragment: n < len(events)}); err != nil {
			return err
		}
		events = events[n:]
	}
	return nil
}
