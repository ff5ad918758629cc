package store

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// serveMergedCounters answers with the counters of some namespaces, summed over the shards of a [mergedPage] (R54).
// It runs on a reader.
func (r *Request) serveMergedCounters(ask *kvpb.CountersRequest) {
	sum := newCounterSum(ask.Namespaces)
	got := &kvpb.CountersResponse{Complete: true, Merged: true, Counters: make([][]byte, len(ask.Namespaces))}
	for i := range r.merged.shards {
		one := &r.merged.shards[i]
		if one.view == nil || one.hasLockIn(ask.Namespaces) || !sum.add(one) {
			one.leaveOut()
			got.LeftOut = append(got.LeftOut, uint64(one.shard))
		}
		if one.removals != nil {
			got.Removals = append(got.Removals, one.removals)
		}
		r.work += work.Units(len(ask.Namespaces)) * work.Move
		r.reader.Advance()
	}
	for i := range sum.totals {
		if total := &sum.totals[i]; *total != (keys.Counters{}) {
			got.Counters[sum.order[i]] = keys.AppendCounters(nil, total)
		}
	}
	if !r.reserveReply(got.SizeVT()) {
		r.awaitReservation()
		return
	}
	r.merged.releaseViews()
	r.respond(&kvpb.Response{Answer: &kvpb.Response_Counters{Counters: got}})
}

// hasLockIn reports whether a transaction that may have committed has yet to change the namespaces' counters (X6).
func (p *pageShard) hasLockIn(namespaces [][]byte) bool {
	return p.locks.Locked() && slices.ContainsFunc(namespaces, func(prefix []byte) bool {
		return len(p.locks.BlockingRange(prefix, kvpb.PrefixEnd(prefix), p.at.shard, nil)) > 0
	})
}

// counterSum adds up the counters of some namespaces. Its first three slices have an element for each, in key order.
type counterSum struct {
	order  []int // the indexes in the request
	keys   [][]byte
	totals []keys.Counters
	// found holds the counters of one shard until all are read, so that a shard that fails adds nothing.
	found []foundCounters
}

type foundCounters struct {
	index    int
	counters keys.Counters
}

func newCounterSum(namespaces [][]byte) *counterSum {
	s := &counterSum{totals: make([]keys.Counters, len(namespaces))}
	for i := range namespaces {
		s.order = append(s.order, i)
	}
	slices.SortFunc(s.order, func(a, b int) int { return bytes.Compare(namespaces[a], namespaces[b]) })
	for _, i := range s.order {
		s.keys = append(s.keys, keys.CountersKey(namespaces[i]))
	}
	return s
}

// add returns false if the shard's counters are incomplete or unreadable. The router's request to that shard alone
// then gets the reason.
func (s *counterSum) add(one *pageShard) bool {
	s.found = s.found[:0]
	complete, err := fsm.VisitCounters(one.view, s.keys, func(i int, c *keys.Counters) { s.found = append(s.found, foundCounters{i, *c}) })
	if err != nil || !complete {
		return false
	}
	for i := range s.found {
		s.totals[s.found[i].index].AddAll(&s.found[i].counters)
	}
	return true
}
