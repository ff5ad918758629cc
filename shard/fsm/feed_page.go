package fsm

import (
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// ErrHistoryGone says that the shard no longer stores all changes after the requested version.
var ErrHistoryGone = errors.New("the history is gone")

// PageQuery asks for one page of a shard's change history: the writes with versions above After.
type PageQuery struct {
	After      uint64
	Hashes     partition.Range
	MaxBytes   int
	Hint       uint64 // Hint is the number of the history record at which the previous page ended. It saves a search.
	Generation uint32 // the generation of the replica that serves the page
	Filter     *keys.Filter
}

// QueryOf turns a request for a page of the change history into a PageQuery. The generation is that of the replica
// which serves the request. r.After must be set.
func QueryOf(r *kvpb.FeedPageRequest, generation uint32) PageQuery {
	q := PageQuery{After: r.After.Version, Hashes: partition.Whole, MaxBytes: maxPageBytes, Hint: r.Hint, Generation: generation}
	q.Filter = FilterOf(r)
	if r.Range != nil {
		q.Hashes = partition.Range{First: partition.Hash(r.Range.First), Last: partition.Hash(r.Range.Last)}
	}
	if r.MaxBytes > 0 {
		q.MaxBytes = min(int(r.MaxBytes), maxPageBytes)
	}
	return q
}

// FilterOf returns the filter of a request for a page. A malformed filter selects all keys, as an absent one does.
func FilterOf(r *kvpb.FeedPageRequest) *keys.Filter {
	if r.Filter == nil {
		return nil
	}
	if f := (&keys.Filter{Prefixes: r.Filter.Prefixes, Root: r.Filter.Root}); f.Valid() {
		return f
	}
	return nil
}

// ReadPage reads one page of the shard's history of recent writes. The argument h is a copy of the history's
// metadata, and the view must be at least as new. Writes after h.Version are ignored. ReadPage can therefore run on
// any goroutine while the state machine keeps writing.
func ReadPage(view engine.View, h History, q PageQuery) (*kvpb.FeedPageResponse, error) {
	for h.Recording && q.After >= h.Floor {
		page, err := readPage(view, &h, &q)
		if !errors.Is(err, errTrimmed) {
			return page, err
		}
		// The oldest part of the change history was deleted during the read. Find out where the history begins now.
		// The loop then tries again, unless the requested changes were among the deleted ones (F6).
		now, unreadable := readBounds(view)
		if unreadable != nil || now.First == h.First {
			return nil, errors.Join(unreadable, err)
		}
		h.First, h.Floor = now.First, now.Floor
	}
	return nil, ErrHistoryGone
}

func readPage(view getter, h *History, q *PageQuery) (*kvpb.FeedPageResponse, error) {
	out := &kvpb.FeedPageResponse{Reached: h.Ancestry.Position(q.Generation, max(q.After, h.Version)), Hint: q.Hint}
	if q.After >= h.Version {
		return out, nil
	}
	number, record, err := findRecord(view, h, q)
	var page keys.Page
	for read := 0; err == nil && number < h.Next; {
		out.Hint = number
		var reached uint64
		if reached, err = copyChanges(&page, &record, q, h.Version); err != nil {
			break
		}
		if read += len(record.changes); reached > q.After && (len(page.Bytes) >= q.MaxBytes || read >= maxPageBytes) {
			out.Reached.Version = reached
			break
		}
		if number++; number < h.Next {
			record, err = readHistoryRecord(view, number)
		}
	}
	out.Changes = page.Bytes
	return out, err
}

// findRecord searches the shard's history of recent writes. It returns the record at which to start reading the writes
// after version q.After, together with its number. It tries the number q.Hint first, and falls back to a binary search.
// If the search finds nothing, the returned number is h.Next.
func findRecord(view getter, h *History, q *PageQuery) (uint64, historyRecord, error) {
	if h.First <= q.Hint && q.Hint < h.Next {
		r, err := readHistoryRecord(view, q.Hint)
		if err != nil || (r.first <= q.After+1 && q.After <= r.last) {
			return q.Hint, r, err
		}
	}
	var found historyRecord
	low, high := h.First, h.Next
	for low < high {
		middle := low + (high-low)/2
		r, err := readHistoryRecord(view, middle)
		switch {
		case err != nil:
			return 0, r, err
		case r.last <= q.After:
			low = middle + 1
		default:
			high, found = middle, r
		}
	}
	return low, found, nil
}

// copyChanges copies changes from one record of the shard's change history into a response page. It skips changes
// that do not match the query q. It stops when the page is full, or after the version upTo. It returns the version of
// the last change that it examined.
func copyChanges(page *keys.Page, r *historyRecord, q *PageQuery, upTo uint64) (version uint64, err error) {
	var c keys.Change
	version = r.first - 1
	for rest := r.changes; len(rest) > 0 && version < upTo && len(page.Bytes) < q.MaxBytes; {
		encoded := rest
		if rest, err = keys.ParseChange(rest, &c); err != nil {
			return 0, err
		}
		version++
		if version <= q.After || !q.Filter.Selects(c.Key) || (q.Hashes != partition.Whole && !q.Hashes.Contains(partition.Of(c.Key))) {
			continue
		}
		page.Add(version, encoded[:len(encoded)-len(rest)])
	}
	return version, nil
}
