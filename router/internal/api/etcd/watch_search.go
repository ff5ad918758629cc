package etcd

import (
	"context"
	"errors"
	"slices"

	core "github.com/miruvor/miruvor/shard/etcd"
)

// search finds the next event of each watch that is behind, with one scan of the history for all watches of a follower.
//
// A stream gives up a watch whose next event it cannot find cheaply. The search reads the changes at the lowest watch,
// and passes them through an index to all that have reached them, so watches that resume at different revisions merge.
// A watch goes back to its stream at its next event, or at its end. The search therefore never waits for a client.
//
// The follower's lock guards all fields.
type search struct {
	index watchIndex
	// watches begins with the one that has not moved for the longest time. It may have removed ones.
	watches []*watch
	steps   int
	woken   chan struct{}
}

// beginSearch needs f.mu.
func (f *follower) beginSearch(w *watch) {
	w.searching = true
	f.search.index.add(w)
	f.search.watches = append(f.search.watches, w)
	signal(f.search.woken)
}

// drop needs the follower's lock.
func (s *search) drop(w *watch) {
	if w.searching {
		w.searching = false
		s.index.remove(w)
	}
}

// endSearch returns a watch to its stream. It needs f.mu.
func (f *follower) endSearch(w *watch) {
	f.search.drop(w)
	w.stream.marked = append(w.stream.marked, w)
	signal(w.stream.woken)
}

func (f *follower) runSearch(ctx context.Context) {
	for ctx.Err() == nil {
		at, ok := f.nextToSearch()
		if !ok {
			select {
			case <-f.search.woken:
			case <-ctx.Done():
			}
			continue
		}
		switch page, err := f.page(ctx, at, true); {
		case errors.Is(err, errEventsGone):
			f.endSearchesBelow(&page.head)
		case err == nil:
			f.searchIn(f.withFollowing(page))
		default:
			if !mayPass(err) {
				f.endStreamsAt(at, toEtcd(err))
			}
			pause(ctx, watchRetryPause)
		}
	}
}

// nextToSearch returns the position of the lowest watch. Some steps take turns among all, so that no stream of new watches
// with old revisions can starve a watch that is nearly up to date.
func (f *follower) nextToSearch() (at core.Position, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := &f.search
	s.watches = slices.DeleteFunc(s.watches, func(w *watch) bool { return !w.searching })
	if len(s.watches) == 0 {
		s.watches, s.index, s.steps = nil, newWatchIndex(inSearch), 0 // Maps never shrink.
		return at, false
	}
	at = s.watches[0].next
	if s.steps++; s.steps%searchStepsPerTurn != 0 {
		for _, w := range s.watches {
			at = earlier(at, w.next)
		}
	}
	return at, true
}

// withFollowing adds the next pages that are in memory, because those of new changes are too short for a step of their own.
func (f *follower) withFollowing(page *eventPage) []*eventPage {
	pages := []*eventPage{page}
	for changes := len(page.changes); changes < eventPageRecords; changes += len(page.changes) {
		if page, _ = f.hub.recent.find(&f.events, page.to, page.to.Next()); page == nil {
			break
		}
		pages = append(pages, page)
	}
	return pages
}

// searchIn moves the watches that have reached some adjacent pages to their next event there, or else past the pages.
func (f *follower) searchIn(pages []*eventPage) {
	from, to := pages[0].from, pages[len(pages)-1].to
	f.mu.Lock()
	defer f.mu.Unlock()
	var c *change
	locate := func(w *watch) {
		if !w.located && !w.next.Before(from) && !c.At.Before(w.next) && c.At.Before(w.end) && !w.filtersOut(c) {
			w.next, w.located = c.At, true
		}
	}
	for _, page := range pages {
		for _, c = range page.changes {
			f.search.index.visit(c.Key, locate)
		}
	}
	var moved []*watch
	unmoved := f.search.watches[:0]
	for _, w := range f.search.watches {
		switch {
		case !w.searching:
		case w.next.Before(from) || !w.next.Before(to):
			unmoved = append(unmoved, w)
		case w.located:
			f.endSearch(w)
		case to.Before(w.end):
			w.next = to
			moved = append(moved, w)
		default:
			w.next = w.end
			f.endSearch(w)
		}
	}
	f.search.watches = append(unmoved, moved...) //nolint:gocritic // Both share the array.
}

// endSearchesBelow ends the watches whose events a head no longer holds.
func (f *follower) endSearchesBelow(h *head) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, w := range f.search.watches {
		if w.searching && !h.HoldsEvents(w.next.Revision) {
			w.compacted = h.Floor
			f.endSearch(w)
		}
	}
}

// endStreamsAt ends the streams that need changes which can never be read.
func (f *follower) endStreamsAt(at core.Position, why error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, w := range f.search.watches {
		if w.searching && w.next == at {
			w.stream.end(why)
		}
	}
}
