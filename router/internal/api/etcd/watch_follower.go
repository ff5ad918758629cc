package etcd

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// follower reads the changes of one etcd for all its watches on this router. It alternates a Wait on the head with a
// scan of the new changes. A scan that is urged is confirmed, and serves all requests for progress that came before it.
type follower struct {
	hub    *watchHub
	space  *space
	stop   context.CancelFunc
	urged  chan struct{} // asks for a scan without a Wait
	events keptEvents
	// readingOld has an element while changes before "next" are being read. One read at a time keeps the pages from
	// overlapping, and lets the watches that wait share its result.
	readingOld chan struct{}

	mu sync.Mutex
	// next is the first position that has not been read. All earlier changes have marked their watches.
	next core.Position
	// head was read after the changes before "next".
	head    *head
	index   watchIndex
	search  search
	streams map[*watchStream]struct{}
	// needLeader counts the streams that require a leader.
	needLeader int
	// publishedAt is when a store last answered a scan.
	publishedAt time.Time
	// needsConfirmed is set if the next scan must be confirmed, and asking has the streams whose progress awaits it.
	needsConfirmed bool
	asking         map[*watchStream]struct{}
}

func startFollower(hub *watchHub, sp *space, at head) *follower {
	ctx, stop := context.WithCancel(guard.Trusted(context.Background()))
	f := &follower{
		hub: hub, space: sp, stop: stop, urged: make(chan struct{}, 1), readingOld: make(chan struct{}, 1), events: keptEvents{namespace: sp.id.name},
		next: core.After(at.Revision), head: &at, streams: map[*watchStream]struct{}{}, asking: map[*watchStream]struct{}{},
		index: newWatchIndex(inFollower), search: search{index: newWatchIndex(inSearch), woken: make(chan struct{}, 1)},
	}
	go f.follow(ctx, f.next, versionOf(&at))
	go f.runSearch(ctx)
	go f.checkLeader(ctx)
	return f
}

// follow reads from a position on. "seen" is the version of the head that precedes it.
func (f *follower) follow(ctx context.Context, from core.Position, seen headVersion) {
	var (
		wait    = headWait{space: f.space, ended: make(chan headVersion, 1)}
		pace    followPace
		round   scanRound
		scanNow bool
	)
	for scanNow || wait.until(ctx, seen, f.urged) {
		f.beginRound(&round)
		page, err := f.space.readEvents(ctx, from, core.Position{}, round.confirmed)
		switch {
		case errors.Is(err, errEventsGone):
			page.to = core.After(page.head.Revision)
			f.skip(page.to, page.head)
		case err != nil && !round.confirmed:
			round.confirmed, scanNow = true, true
			continue
		case err != nil && mayPass(err):
			scanNow = pause(ctx, watchRetryPause)
			continue
		case err != nil:
			f.endStreams(toEtcd(err), false)
			scanNow = pause(ctx, leaderInterval)
			continue
		default:
			f.hub.recent.add(&f.events, page)
			f.publish(page)
		}
		from, seen = page.to, versionOf(&page.head)
		if scanNow = from.Before(core.After(page.head.Revision)); scanNow {
			continue
		}
		f.endRound(&round)
		if length := pace.pauseAfterScan(time.Now()); length > 0 {
			// Under such a load there will be further changes by then, so a Wait would be a needless round trip.
			scanNow = pause(ctx, length) && len(page.changes) > 0
		}
	}
}

// headVersion is the version of a head's record. On another connection it may be that of another head (E13).
type headVersion struct {
	version    uint64
	connection callstream.Connection
}

func versionOf(h *head) headVersion { return headVersion{h.version, h.history.connection} }

// headWait keeps at most one Wait at the store. It stays there during scans that were urged, which saves canceling it.
type headWait struct {
	space *space
	sent  bool
	ended chan headVersion // the version that may be outdated, or zero
}

// until returns when the head's version may differ from "seen", or a scan is urged. It also returns when the shard has
// a new formation, because a recovery that has kept the head needs a jump all the same. It returns false if ctx has ended.
func (w *headWait) until(ctx context.Context, seen headVersion, urged <-chan struct{}) bool {
	for ctx.Err() == nil {
		if !w.sent {
			w.sent = true
			go w.send(ctx, seen)
		}
		select {
		case outdated := <-w.ended:
			w.sent = false
			if outdated == seen {
				return true
			}
		case <-urged:
			return true
		case <-ctx.Done():
		}
	}
	return false
}

func (w *headWait) send(ctx context.Context, seen headVersion) {
	traced, trace := callstream.WithTrace(ctx)
	switch response, err := w.space.cluster.Wait(traced, w.space.headKey, seen.version); {
	case err != nil:
		pause(ctx, watchRetryPause)
	case !response.GetChanged() && w.space.isPresent(w.space.stamped.Load()) && trace.Connection() == seen.connection:
		seen = headVersion{}
	}
	w.ended <- seen
}

// followPace bounds the rate of scans. A scan costs several times as much as an event, so a busy etcd is read in batches.
type followPace struct{ due time.Time }

func (p *followPace) pauseAfterScan(now time.Time) time.Duration {
	if earliest := now.Add(-followBurst); p.due.Before(earliest) {
		p.due = earliest
	}
	p.due = p.due.Add(followInterval)
	return p.due.Sub(now)
}

// publish marks the watches that select a page's changes.
func (f *follower) publish(page *eventPage) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var c *change
	mark := func(w *watch) {
		if !c.At.Before(w.next) && !w.filtersOut(c) {
			f.mark(w, backlog{next: c.At, end: c.At.Next(), located: true})
		}
	}
	for _, c = range page.changes {
		f.index.visit(c.Key, mark)
	}
	// A stream puts off a watch whose next event is in a revision that has not been read to its end. A skip may end a
	// watch that has no event.
	if f.next.Sub > 0 || page.head.Jumps != f.head.Jumps {
		f.wakeStreams()
	}
	f.next, f.head, f.publishedAt = page.to, new(page.head), time.Now()
}

// skip goes past changes that cannot be read any more. Each watch that needs them will find that out for itself.
func (f *follower) skip(to core.Position, h head) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.index.visitAll(func(w *watch) {
		if from := later(w.next, f.next); from.Before(to) {
			f.mark(w, backlog{next: from, end: to})
		}
	})
	f.wakeStreams()
	f.next, f.head = to, &h
}

// mark adds to a watch's backlog. It needs f.mu.
func (f *follower) mark(w *watch, more backlog) {
	w.end = more.end
	if !w.pending {
		w.backlog, w.pending = more, true
		w.stream.marked = append(w.stream.marked, w)
		signal(w.stream.woken)
	}
}

func (f *follower) wakeStreams() {
	for s := range f.streams {
		signal(s.woken)
	}
}

// add begins a watch at w.next. "latest" is a revision that the etcd is known to have reached.
func (f *follower) add(w *watch, latest int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.index.add(w)
	if w.next.Before(f.next) {
		f.mark(w, backlog{next: w.next, end: f.next})
	}
	if f.revision() < latest {
		f.urge() // The Wait may be at a leader that has been replaced.
	}
}

func (f *follower) remove(w *watch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.index.remove(w)
	f.search.drop(w)
}

// revision returns the latest one that has been read to its end. It needs f.mu.
func (f *follower) revision() int64 { return f.next.Revision - 1 }

// requestProgress sets the stream's progressDue once the follower has all changes that were made before this call.
func (f *follower) requestProgress(s *watchStream) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asking[s] = struct{}{}
	f.urge()
}

// urge needs f.mu.
func (f *follower) urge() {
	f.needsConfirmed = true
	signal(f.urged)
}

// scanRound is the scans up to one that reaches the head.
type scanRound struct {
	confirmed bool
	asking    []*watchStream
}

// beginRound takes what has been urged, unless a confirmed round is under way.
func (f *follower) beginRound(r *scanRound) {
	if r.confirmed {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	select {
	case <-f.urged:
	default:
	}
	r.confirmed, r.asking = f.needsConfirmed, slices.Collect(maps.Keys(f.asking))
	f.needsConfirmed = false
	clear(f.asking)
}

func (f *follower) endRound(r *scanRound) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range r.asking {
		if _, joined := f.streams[s]; joined {
			s.progressDue = true
			signal(s.woken)
		}
	}
	*r = scanRound{}
}

// page returns the page that has a position which the follower has passed. Unless mayRead is set, it returns nil in
// place of asking the store.
func (f *follower) page(ctx context.Context, at core.Position, mayRead bool) (*eventPage, error) {
	if page, _ := f.hub.recent.find(&f.events, at, at.Next()); page != nil || !mayRead {
		return page, nil
	}
	if !enter(ctx, f.readingOld) {
		return nil, ctx.Err()
	}
	defer func() { <-f.readingOld }()
	f.mu.Lock()
	limit := f.next
	f.mu.Unlock()
	page, gapEnd := f.hub.recent.find(&f.events, at, limit)
	if page != nil {
		return page, nil
	}
	if !enter(ctx, f.hub.oldReads) {
		return nil, ctx.Err()
	}
	defer func() { <-f.hub.oldReads }()
	ctx, cancel := context.WithTimeout(ctx, oldReadTimeout) // A client's own deadline could hold the place for hours.
	defer cancel()
	page, err := f.space.readEvents(ctx, at, gapEnd, true)
	if err == nil {
		f.hub.oldPages.Inc()
		f.hub.recent.add(&f.events, page)
	}
	return page, err
}

func enter(ctx context.Context, places chan<- struct{}) bool {
	select {
	case places <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// checkLeader ends the streams that require a leader when there is none. A Wait cannot tell, because it searches for
// most of a minute. The check is not confirmed, so it does not wake a quiesced shard. A recent scan replaces it.
func (f *follower) checkLeader(ctx context.Context) {
	for wait := leaderInterval; pause(ctx, wait); {
		f.mu.Lock()
		needed, quiet := f.needLeader > 0, time.Since(f.publishedAt)
		f.mu.Unlock()
		if quiet < leaderInterval {
			wait = leaderInterval - quiet
			continue
		}
		wait = leaderInterval
		if !needed {
			continue
		}
		fetch := &kvpb.FetchRequest{Keys: [][]byte{f.space.headKey}, OmitValues: true, Unconfirmed: true}
		patience, cancel := context.WithTimeout(ctx, leaderPatience)
		_, err := f.space.cluster.Do(patience, &kvpb.Request{Call: &kvpb.Request_Fetch{Fetch: fetch}})
		cancel()
		if err != nil && f.space.route().Leaderless {
			f.endStreams(rpctypes.ErrGRPCNoLeader, true)
		}
	}
}

func (f *follower) endStreams(why error, ifRequiringLeader bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for s := range f.streams {
		if s.requiresLeader || !ifRequiringLeader {
			s.end(why)
		}
	}
}

func (f *follower) addStream(s *watchStream) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.streams[s] = struct{}{}
	if s.requiresLeader {
		f.needLeader++
	}
}

func (f *follower) removeStream(s *watchStream) (left int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.streams, s)
	delete(f.asking, s)
	s.marked, s.progressDue = nil, false
	if s.requiresLeader {
		f.needLeader--
	}
	return len(f.streams)
}

func earlier(a, b core.Position) core.Position {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b core.Position) core.Position {
	if a.Before(b) {
		return b
	}
	return a
}
