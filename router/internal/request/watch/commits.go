package watch

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// openCommit is the commit that a watch of whole commits has begun to read, and has not read to its end (F26).
//
// Such a watch must mark the last change that it selects of each commit. It knows that change only once it has looked
// at all later ones of the commit, which may fill many pages. So a cursor queues nothing for it, and only makes it fall
// behind. The watch then reads the pages from the ring, and always holds one change back.
//
// While a commit is open:
//   - The watch sends no token.
//   - It reads no other shard, and no later change of this one.
//   - No part becomes live, because a live part would not notice the commit's end.
type openCommit struct {
	// hashes are those of the part in which the commit began. A split may divide that part before the commit's end.
	hashes partition.Range
	end    uint64 // the version of the commit's last change, whether the watch selects it or not
	held   *event // the latest selected change; nil if no commit is open
}

func (c *openCommit) isOpen() bool { return c.held != nil }

// holdsBack reports whether p must wait for the end of the commit. The caller must hold watch.mu.
func (c *openCommit) holdsBack(p *part) bool {
	return c.isOpen() && (!overlaps(p.hashes, c.hashes) || p.version >= c.end)
}

// close returns the last event of the commit.
func (c *openCommit) close() *event {
	last := c.held
	last.change.EndsCommit = true
	*c = openCommit{}
	return last
}

// needsValues reports whether the watch's shards must keep the values of their changes (F24).
func (w *watch) needsValues() bool { return w.wholeCommits && !w.keysOnly }

// endCommitIfRead queues the end of the open commit, if all its parts have reached it. The caller must hold mu.
func (w *watch) endCommitIfRead() (ended bool) {
	c := &w.commit
	if !c.isOpen() || slices.ContainsFunc(w.partsIn(c.hashes), func(p part) bool { return p.version < c.end }) {
		return false
	}
	w.enqueue(c.close())
	return true
}

// replayCommits is [watch.replay] for a watch of whole commits. If a commit is open already, it stops at its end, and
// leaves it to [watch.catchUp] to close it.
func (w *watch) replayCommits(p *part, next []page, room int) (int, *kvpb.ErrorDetail) {
	w.mu.Lock()
	r := commitReader{watch: w, part: p, at: p.position, room: room, continues: w.commit.isOpen()}
	w.mu.Unlock()
	for i := range next {
		whole, d := r.read(&next[i])
		if d != nil {
			return 0, d
		}
		if !whole {
			break
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range r.events {
		w.enqueue(e)
	}
	p.position = later(p.position, r.at)
	p.verified = true
	if !r.continues {
		w.endCommitIfRead()
	}
	return r.room, nil
}

// commitReader is the state of one call of [watch.replayCommits].
type commitReader struct {
	watch     *watch
	part      *part
	continues bool // a commit was open before the call
	at        position
	room      int
	events    []*event
}

// read takes the watch's changes from a page, and reports whether it has reached the end of that.
func (r *commitReader) read(from *page) (whole bool, d *kvpb.ErrorDetail) {
	w, commit := r.watch, &r.watch.commit
	var change keys.Change
	for rest := (keys.Page{Bytes: from.changes}); len(rest.Bytes) > 0; {
		if err := rest.Next(&change); err != nil {
			return false, malformedPage(r.part.hashes, err)
		}
		if rest.Version <= r.at.version || !w.selects(r.part, change.Key) {
			continue
		}
		r.at = position{from.reached.history, rest.Version - 1}
		if commit.isOpen() && rest.Version > commit.end {
			if r.continues {
				return false, nil
			}
			r.events = append(r.events, commit.close())
		}
		switch {
		case r.room <= 0:
			return false, nil
		case change.Remaining == 0:
			return false, unmarkedChange()
		case commit.isOpen():
			r.events = append(r.events, commit.held)
		default:
			commit.hashes, commit.end = r.part.hashes, rest.Version+change.Remaining-1
		}
		commit.held = newEvent(&change, rest.Version, w.keysOnly)
		commit.held.kept = change.Kept
		r.room -= commit.held.queuedBytes()
		r.at.version = rest.Version
	}
	r.at = later(r.at, from.reached)
	return true, nil
}

const startOver = "watch again without the token, with the state first"

// unmarkedChange is the error for a change that a shard has recorded before its history had commits.
func unmarkedChange() *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "the next change was made before an upgrade, so its commit is not known: %s", startOver)
}

// valueGone ends a watch of whole commits that cannot get the value of an event (F24).
func (w *watch) valueGone(e *event) *kvpb.ErrorDetail {
	why := "has not kept it: a shard keeps values only for a watch of whole commits or a snapshot with a watch, and none of edits to strings above 64 KiB"
	if e.kept != 0 {
		why = "no longer has it, because the watch has fallen too far behind"
	}
	return kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE,
		"the value of %.100q at version %d was replaced, and its shard %s; %s", w.keys.PlainKey(e.change.Key), e.change.Version, why, startOver)
}
