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

// PageQuery asks for the changes after a version.
type PageQuery struct {
	After      uint64
	Hashes     partition.Range
	MaxBytes   int
	Hint       uint64 // the number of the record at which the previous page ended
	Generation uint32 // the generation of the replica that serves the page
}

// QueryOf translates a request into a query for a replica of the given generation. r.After must be set.
func QueryOf(r *kvpb.FeedPageRequest, generation uint32) PageQuery {
	q := PageQuery{After: r.After.Version, Hashes: partition.Whole, MaxBytes: maxPageBytes, Hint: r.Hint, Generation: generation}
	if r.Range != nil {
		q.Hashes = partition.Range{First: partition.Hash(r.Range.First), Last: partition.Hash(r.Range.Last)}
	}
	if r.MaxBytes > 0 {
		q.MaxBytes = min(int(r.MaxBytes), maxPageBytes)
	}
	return q
}

// ReadPage reads a page of changes from a view, which must be at least as new as the History h. It returns no change
// above h.Version. It may therefore run on any goroutine while the machine goes on recording and trimming.
func ReadPage(view engine.View, h History, q PageQuery) (*kvpb.FeedPageResponse, error) {
	for h.Recording && q.After >= h.Floor {
		page, err := readPage(view, &h, &q)
		if !errors.Is(err, errTrimmed) {
			return page, err
		}
		// A record was trimmed during the read. Read the bounds again: only the new Floor says whether the page
		// needed that record (F6).
		now, unreadable := readBounds(view)
		if unreadable != nil || now.First == h.First {
			return nil, errors.Join(unreadable, err)
		}
		h.First, h.Floor = now.First, now.Floor
	}
	return nil, ErrHistoryGone
}

func readPage(view getter, h *History, q *PageQuery) (*kvpb.FeedPageResponse, error) {
	out := &kvpb.FeedPageResponse{Reached: &kvpb.FeedPosition{Generation: q.Generation, Version: max(q.After, h.Version)}, Hint: q.Hint}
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

// findRecord returns the history record at which a page begins, and its number. No earlier record has a change above
// q.After. It tries q.Hint first, and then does a binary search. The number is h.Next if no change is above q.After.
func findRecord(view getter, h *History, q *PageQuery) (uint64, historyRecord, error) {
	if h.First <= q.Hint && q.Hint < h.Next {
		r, err := readHistoryRecord(view, q.Hint)
		if err != nil || r.first <= q.After+1 && q.After <= r.last {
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

// copyChanges adds the changes of a history record to the page. It stops when the page is full, or after the version
// given as upTo. It returns the version of the last change that it looked at.
func copyChanges(page *keys.Page, r *historyRecord, q *PageQuery, upTo uint64) (version uint64, err error) {
	var c keys.Change
	version = r.first - 1
	for rest := r.changes; len(rest) > 0 && version < upTo && len(page.Bytes) < q.MaxBytes; {
		encoded := rest
		if rest, err = keys.ParseChange(rest, &c); err != nil {
			return 0, err
		}
		version++
		if version > q.After && (q.Hashes == partition.Whole || q.Hashes.Contains(partition.Of(c.Key))) {
			page.Add(version, encoded[:len(encoded)-len(rest)])
		}
	}
	return version, nil
}
