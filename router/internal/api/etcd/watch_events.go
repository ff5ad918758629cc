package etcd

import (
	"container/list"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/fairlru"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// eventPage has all changes of one etcd in [from, to). It never changes, and may begin and end within a revision.
type eventPage struct {
	from, to core.Position
	changes  []*change
	// head was read after the changes, and has vouched for them.
	head head
}

// The memory of a page and of a change, apart from keys and values.
const (
	eventPageOverhead = 384
	eventOverhead     = 320
)

var (
	// errEventsGone says that trimming or a jump has passed a position.
	errEventsGone = errors.New("the events have been compacted")
	errReplaced   = status.Error(codes.FailedPrecondition, "miruvor: the namespace was removed and created again: read its keys, and watch from there")
)

// readEvents reads the next changes from a position on, and before "to" unless that is zero. With errEventsGone, the page
// has only a head.
//
// Changes are only appended, so a deposed leader has a correct page that ends early. Hence a read without "to" need not be
// confirmed, but only a confirmed one has all changes, or an error that can be trusted.
func (s *space) readEvents(ctx context.Context, from, to core.Position, confirmed bool) (*eventPage, error) {
	ask := &kvpb.ScanPageRequest{Limit: eventPageRecords, MaxBytes: eventPageBytes, Unconfirmed: !confirmed}
	ask.Start, ask.End = s.keys.Changes(from)
	if to != (core.Position{}) {
		ask.End = s.keys.Change(to)
	}
	seen := s.seen.get()
	traced, trace := callstream.WithTrace(ctx)
	response, err := s.cluster.Do(traced, &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: ask}})
	if err != nil {
		return nil, err
	}
	scanned := response.GetScanPage()
	page, records := &eventPage{from: from, to: from}, scanned.Records
	if last := len(records) - 1; last >= 0 && s.keys.IsHead(records[last].Key) {
		var current bool
		if page.head, current, err = s.checkHead(ctx, records[last].Value, records[last].Version, trace.Connection(), seen); err == nil && !current {
			return nil, errJumped
		}
		page.to, records = core.After(page.head.Revision), records[:last]
	} else {
		page.head, err = s.head(ctx)
		passed := scanned.Last
		if last >= 0 {
			passed = records[last].Key
		}
		if at, ok := s.keys.PositionOf(passed); ok {
			page.to = at.Next()
		}
		if !scanned.More && to != (core.Position{}) {
			page.to = to
		}
	}
	switch {
	case err != nil:
		return nil, err
	case page.head.history.connection != trace.Connection(): // The head vouches only for its own history.
		return nil, errJumped
	case core.After(page.head.Revision).Before(from):
		return nil, errReplaced
	case !page.head.HoldsEvents(from.Revision):
		return page, errEventsGone
	}
	records = s.withoutPending(page, records)
	page.changes = make([]*change, len(records))
	for i, r := range records {
		if page.changes[i], err = s.remember(page.head, r.Value); err != nil {
			return nil, err
		}
	}
	if last := len(records) - 1; last >= 0 {
		s.witness.note(&page.head, page.changes[last].At, records[last].Value)
	}
	return page, nil
}

// withoutPending ends a page at its head's revision. Later changes are those of divided work that has not ended (E21).
func (s *space) withoutPending(page *eventPage, records []*kvpb.Record) []*kvpb.Record {
	page.to = earlier(page.to, core.After(page.head.Revision))
	for len(records) > 0 {
		if at, _ := s.keys.PositionOf(records[len(records)-1].Key); at.Before(page.to) {
			break
		}
		records = records[:len(records)-1]
	}
	return records
}

// since returns the changes from a position on.
func (p *eventPage) since(from core.Position) []*change {
	i, _ := slices.BinarySearchFunc(p.changes, from, func(c *change, at core.Position) int { return c.At.Compare(at) })
	return p.changes[i:]
}

func (p *eventPage) bytes() int {
	n := eventPageOverhead
	for _, c := range p.changes {
		n += eventOverhead + len(c.Key) + len(c.Value)
	}
	return n
}

// recentEvents keeps the pages that were read last, within one budget for all namespaces. Those are new changes, and old
// ones that a watch has needed: after the loss of a router, its watches come here together, and share their reads.
// It drops stale pages first, and then those of the namespace that has the most.
type recentEvents struct {
	maxBytes int

	mu      sync.Mutex // also guards each keptEvents
	byAge   list.List  // of *keptPage, the oldest first
	byOwner fairlru.List[*keptPage]
}

// keptEvents has the pages of one follower. They are sorted and do not overlap, but may have gaps between them.
type keptEvents struct {
	namespace string
	pages     []*keptPage
	forgotten bool
}

type keptPage struct {
	*eventPage

	owner   *keptEvents
	element *list.Element
	item    *fairlru.Item[*keptPage]
	added   time.Time
}

func (r *recentEvents) add(to *keptEvents, page *eventPage) {
	kept, size := &keptPage{eventPage: page, owner: to, added: time.Now()}, page.bytes()
	r.mu.Lock()
	defer r.mu.Unlock()
	if to.forgotten || page.from == page.to {
		return
	}
	to.pages = slices.Insert(to.pages, to.search(page.from), kept)
	kept.element, kept.item = r.byAge.PushBack(kept), r.byOwner.Push(to.namespace, kept, size)
	for r.byOwner.Weight() > r.maxBytes {
		victim := r.byAge.Front().Value.(*keptPage)
		if kept.added.Sub(victim.added) < staleEvents {
			victim = r.byOwner.Victim().Value
		}
		r.drop(victim)
		victim.owner.remove(victim)
	}
}

// find returns the page that has a position. If there is none, it returns where the gap ends, but at most "limit".
func (r *recentEvents) find(in *keptEvents, at, limit core.Position) (_ *eventPage, gapEnd core.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := in.search(at)
	switch {
	case i == len(in.pages) || !in.pages[i].from.Before(limit):
		return nil, limit
	case at.Before(in.pages[i].from):
		return nil, in.pages[i].from
	}
	return in.pages[i].eventPage, core.Position{}
}

// forget drops all pages of a follower, and those that are still being read.
func (r *recentEvents) forget(all *keptEvents) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, page := range all.pages {
		r.drop(page)
	}
	*all = keptEvents{forgotten: true}
}

func (r *recentEvents) drop(page *keptPage) {
	r.byAge.Remove(page.element)
	r.byOwner.Remove(page.item)
}

// search returns the index of the first page that ends after a position.
func (k *keptEvents) search(at core.Position) int {
	i, _ := slices.BinarySearchFunc(k.pages, at, func(page *keptPage, at core.Position) int {
		if at.Before(page.to) {
			return 1
		}
		return -1
	})
	return i
}

// remove moves the earlier pages, of which there are usually none.
func (k *keptEvents) remove(page *keptPage) {
	i := k.search(page.from)
	copy(k.pages[1:], k.pages[:i])
	k.pages[0] = nil
	if k.pages = k.pages[1:]; len(k.pages) == 0 {
		k.pages = nil
	}
}
