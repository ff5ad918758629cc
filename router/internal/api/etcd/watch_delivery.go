package etcd

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/budget"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// delivery assembles the next response of one watch. It has whole revisions, and reserves their memory as it grows.
type delivery struct {
	follower *follower
	// The watch has no events outside its backlog up to "revision". Assembling moves "next" past the events.
	dueWatch
	revision int64
	// misses counts the changes since the last one that the watch has selected.
	misses int

	changes []*change
	head    head // of the era of the changes
	events  []*mvccpb.Event
	// bytes is an upper bound of the events' size. "reserved" is the part of it that counts as unread responses.
	bytes, reserved int
	// reason explains "compacted", or is empty.
	reason string
}

// dueWatch is a watch with its backlog up to some revision.
type dueWatch struct {
	watch *watch
	backlog
}

// kvOverhead bounds the encoding of an event or a previous value, apart from key and value.
const kvOverhead = 64

var errNotRecent = errors.New("the events are not in memory")

// due returns a watch's backlog up to the follower's revision. It needs f.mu.
func (f *follower) due(w *watch) dueWatch {
	d := dueWatch{w, w.backlog}
	d.end = earlier(w.end, core.After(f.revision()))
	return d
}

// assemble fills d.events. Unless mayRead is set, it uses only the changes that are in memory. After an error, the
// delivery is empty.
func (d *delivery) assemble(ctx context.Context, mayRead bool) error {
	empty := *d
	err := d.collect(ctx, mayRead)
	if err == nil && d.compacted == 0 {
		err = d.makeEvents(ctx)
	}
	if err != nil || d.compacted != 0 {
		d.release()
	}
	if err != nil {
		*d = empty
	}
	return err
}

// collect takes the changes of one page after another. It reads a page only for a located event, or for the rest of a
// revision, and leaves other pages to the [search].
func (d *delivery) collect(ctx context.Context, mayRead bool) error {
	for d.compacted == 0 && d.next.Before(d.end) {
		isWhole := d.isWholeBefore(d.next)
		page, err := d.follower.page(ctx, d.next, mayRead && (d.located || !isWhole))
		switch {
		case errors.Is(err, errEventsGone):
			d.compacted = page.head.Floor
			return nil
		case err != nil:
			return err
		case page == nil && !d.located && (isWhole || d.dropLastRevision()):
			return nil
		case page == nil:
			return errNotRecent
		}
		d.head = page.head
		if full, err := d.take(page); full || err != nil {
			return err
		}
	}
	return nil
}

// isWholeBefore reports whether the response may end at a position.
func (d *delivery) isWholeBefore(at core.Position) bool {
	return len(d.changes) == 0 || d.changes[len(d.changes)-1].At.Revision < at.Revision
}

func (d *delivery) take(page *eventPage) (full bool, err error) {
	w, limit := d.watch, eventResponseBytes
	if sp := w.stream.space; d.unread().Scarce() && !sp.holdsLittle(&sp.shares, eventResponseBytes) {
		limit = budget.FreeBytes / 8
	}
	for _, c := range page.since(d.next) {
		if !c.At.Before(d.end) {
			break
		}
		if !w.keys.contains(c.Key) || w.filtersOut(c) {
			if d.misses++; d.misses > maxMisses && d.isWholeBefore(c.At) {
				d.next, d.located = c.At, false
				return true, nil
			}
			continue
		}
		if d.bytes >= limit && d.isWholeBefore(c.At) {
			d.next, d.located = c.At, true
			return true, nil
		}
		d.changes, d.misses = append(d.changes, c), 0
		d.bytes += kvOverhead + len(c.Key) + len(c.Value)
		if w.needsPrevious(c) {
			d.bytes += kvOverhead + len(c.Key) + c.PreviousSize
		}
		switch {
		case d.reserve():
		case d.dropLastRevision():
			return true, nil
		case d.bytes <= d.unread().LargestShare():
			return false, d.follower.space.noRoom()
		default: // Every client reads its keys again after a compaction, which gets it past this revision.
			d.compacted = c.At.Revision + 1
			d.reason = fmt.Sprintf("miruvor: the events of revision %d exceed the %d MiB that this router has for responses: "+
				"read the keys again and watch from there, or raise its --memory", c.At.Revision, d.unread().LargestShare()>>20)
			return true, nil
		}
	}
	d.next, d.located = earlier(page.to, d.end), false
	return false, nil
}

// dropLastRevision leaves the last revision to the next response. It returns false if there is no other.
func (d *delivery) dropLastRevision() bool {
	last := d.changes[len(d.changes)-1].At.Revision
	for i := len(d.changes) - 1; i > 0; i-- {
		if d.changes[i-1].At.Revision < last {
			d.changes, d.next, d.located = d.changes[:i], d.changes[i].At, true
			return true
		}
	}
	return false
}

func (d *delivery) unread() *budget.Budget { return d.watch.stream.server.config.UnreadResponses }

// reserve lets a small response pass even if others fill the budget.
func (d *delivery) reserve() bool {
	if d.bytes <= budget.FreeBytes {
		return true
	}
	if sp := d.watch.stream.space; !sp.acquireUnread(&sp.shares, d.bytes-d.reserved) {
		return false
	}
	d.reserved = d.bytes
	return true
}

func (d *delivery) release() {
	sp := d.watch.stream.space
	sp.releaseUnread(&sp.shares, d.reserved)
	d.reserved = 0
}

// makeEvents adds the previous values.
func (d *delivery) makeEvents(ctx context.Context) error {
	var positions []core.Position
	for _, c := range d.changes {
		if d.watch.needsPrevious(c) {
			positions = append(positions, c.Previous)
		}
	}
	var previous []*change
	if len(positions) > 0 {
		var err error
		switch previous, err = d.follower.space.changes(ctx, d.head, positions); {
		case errors.Is(err, errJumped):
			previous = make([]*change, len(positions))
		case err != nil:
			return err
		}
	}
	events := make([]mvccpb.Event, len(d.changes))
	d.events = make([]*mvccpb.Event, len(d.changes))
	var floor int64
	for i, c := range d.changes {
		d.events[i], events[i].Kv = &events[i], &c.kv
		if !c.Exists() {
			events[i].Type = mvccpb.Event_DELETE
		}
		if !d.watch.needsPrevious(c) {
			continue
		}
		was, existed, err := d.before(ctx, c.At.Revision, previous[0])
		previous = previous[1:]
		switch {
		case err != nil:
			return err
		case !existed:
			continue
		case was != nil:
			events[i].PrevKv = &was.kv
			d.bytes += max(0, len(was.Value)-c.PreviousSize)
			continue
		}
		if floor == 0 {
			h, err := d.follower.space.head(ctx)
			if err != nil {
				return err
			}
			floor = h.Floor
		}
		switch {
		case c.At.Revision > floor:
			return toEtcd(core.Damaged)
		case c.At.Revision < floor:
			d.compacted = floor
			return nil
		}
	}
	return nil
}

// before rewinds a key's change to the value that the key had before a revision, which is what etcd calls previous. That
// matters only if a Txn has put a key and deleted it. The result is nil if the value has been trimmed.
func (d *delivery) before(ctx context.Context, revision int64, c *change) (_ *change, existed bool, _ error) {
	for c != nil && c.At.Revision == revision {
		if !c.Replaces() && c.Previous.Revision != revision {
			return nil, false, nil
		}
		earlier, err := d.follower.space.changes(ctx, d.head, []core.Position{c.Previous})
		switch {
		case errors.Is(err, errJumped):
			return nil, true, nil
		case err != nil:
			return nil, false, err
		}
		c = earlier[0]
	}
	return c, true, nil
}

// eventsWithin returns how many events take less than a limit in a response, but at least one.
func eventsWithin(events []*mvccpb.Event, limit int) int {
	for i, e := range events {
		if limit -= 1 + protowire.SizeBytes(proto.Size(e)); limit <= 0 {
			return max(i, 1)
		}
	}
	return len(events)
}
