package store

import (
	"fmt"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// amongTombstones reports its progress at each key, live or not, and takes a page's whole time to get there. It
// treats the keys that end in "-" as deleted.
type amongTombstones struct {
	engine.Iterator
	nowMs    *uint64
	progress engine.Progress
}

func (it *amongTombstones) OnProgress(report func([]byte) error) { it.progress.Func = report }
func (it *amongTombstones) Err() error                           { return it.progress.Err }
func (it *amongTombstones) First() bool                          { return it.skip(it.Iterator.First(), false) }

func (it *amongTombstones) Next() bool { return it.skip(it.Iterator.Next(), false) }

func (it *amongTombstones) SeekGE(key []byte) bool { return it.skip(it.Iterator.SeekGE(key), false) }

func (it *amongTombstones) Last() bool { return it.skip(it.Iterator.Last(), true) }

func (it *amongTombstones) Prev() bool { return it.skip(it.Iterator.Prev(), true) }

func (it *amongTombstones) SeekLT(key []byte) bool { return it.skip(it.Iterator.SeekLT(key), true) }

func (it *amongTombstones) skip(ok, reverse bool) bool {
	for it.progress.Err = nil; ok; ok = stepOn(it.Iterator, reverse) {
		*it.nowMs += maxPageMs
		if key := it.Key(); !it.progress.Report(key) || !keys.Data.Has(key) || key[len(key)-1] != '-' {
			return it.progress.Err == nil
		}
	}
	return false
}

type viewWithTombstones struct {
	engine.View
	nowMs *uint64
}

func (v viewWithTombstones) Iterate(lower, upper []byte) (engine.Iterator, error) {
	it, err := v.View.Iterate(lower, upper)
	return &amongTombstones{Iterator: it, nowMs: v.nowMs}, err
}

func TestAScanAmongDeletedKeysAdvancesWithEachPageAndMissesNoKey(t *testing.T) {
	x := newTxnRig(t)
	var live []string
	for gap := range 8 {
		live = append(live, fmt.Sprint(gap))
		x.must(letterCall([]command.Kind{command.Put, command.SetRange}[gap%2], live[gap], "v"))
		for i := range gap {
			x.must(putCall(fmt.Sprintf("%d/%d-", gap, i), "v"))
		}
	}
	for _, reverse := range []bool{false, true} {
		var got []string
		ask, emptyPages := &kvpb.ScanPageRequest{Reverse: reverse}, 0
		for more := true; more; {
			r := &Request{store: x.Store, Call: pageCall("", "")}
			page, err := r.readPage(viewWithTombstones{x.handle().view, &x.nowMs}, ask, readTime{})
			r.releaseReservation()
			if err != nil || emptyPages > 100 {
				t.Fatalf("after %q: %v", got, err)
			}
			if len(page.Records) == 0 {
				emptyPages++
			}
			for _, record := range page.Records {
				got = append(got, string(record.Key))
			}
			more = page.More
			if reverse {
				ask.End = page.Last
			} else {
				ask.Start = append(page.Last, 0)
			}
		}
		if reverse {
			slices.Reverse(got)
		}
		if !slices.Equal(got, live) || emptyPages < 5 {
			t.Errorf("reverse=%v: got %q, with %d empty pages", reverse, got, emptyPages)
		}
	}
}

func TestTheLookupOfAnAbsentKeyEndsAtTheFirstReport(t *testing.T) {
	x := newTxnRig(t)
	for _, key := range []string{"b-", "c-", "d"} {
		x.must(putCall(key, "v"))
	}
	var tookMs uint64
	it, _ := viewWithTombstones{x.handle().view, &tookMs}.Iterate(nil, nil)
	defer it.Close()
	get := lookupInIterator(it)
	for key, want := range map[string]bool{"a": false, "d": true} {
		tookMs = 0
		if _, found, err := get(keys.AppendData(nil, []byte(key))); found != want || err != nil || tookMs != maxPageMs {
			t.Errorf("%s: found is %v after %d reports: %v", key, found, tookMs/maxPageMs, err)
		}
	}
}
