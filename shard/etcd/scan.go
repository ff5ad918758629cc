package etcd

import (
	"bytes"
	"slices"
	"sync"
)

// Scan asks a store for the next entries that a read with a bound needs (E18). It changes nothing, so its rules need no
// feature level.
//
// Those are the entries of the keys that exist, and of the keys that have been deleted since the bound. Both the changes
// since the bound and the `d` records of the range name the latter. Either can be long: the first for an old read, and the
// second under the prefix of a lock. So a scan walks both in turns, and takes the result of the first that ends.
//
// A scan needs no snapshot, because it reads the `k` records first. A key that has left them by then is in both other places.
type Scan struct {
	// Start and End are bounds within those of [Prefix.Entries].
	Start, End []byte
	Bound      Position
	// OnlyCounts asks for just the number of those keys whose `k` record shows that they existed at the bound.
	OnlyCounts bool
	// A page ends at the entry that reaches Limit or MaxBytes. Both must be positive.
	Limit, MaxBytes int
}

// Page is the result of a [Scan], for the keys before Next.
type Page struct {
	// Entries are in order, and may have to be rewound. A damaged one is included, for the reader to report.
	Entries []Found
	// Counted is the number of further keys that existed at the bound.
	Counted int
	// Next is the Start of the next page, or nil after the last.
	Next []byte
	// Visited is the number of records that were read.
	Visited int
}

// Found is an encoded [Entry]. Record is the result of [Prefix.Entry], also for a deleted key.
type Found struct{ Record, Entry []byte }

func (f Found) size() int { return len(f.Record) + len(f.Entry) }

// Walker reads the records of a store while they change.
type Walker interface {
	// Walk offers the records in [start, end) in order, until take returns false. Key and value are valid only during
	// that call. Walk may also stop by itself, once it has passed start. It returns the key at which the remaining records
	// begin, or nil at the end.
	Walk(start, end []byte, take func(key, value []byte) bool) (next []byte, err error)
}

// These values bound the work of a page, which is counted as for maxWork.
const (
	// maxPageWork covers about 30,000 `k` records. The turns of a search for deletions double from firstTurnWork up to it.
	maxPageWork   = 4 << 20
	firstTurnWork = 4 << 10
)

// Read returns the first page of the scan, or [Malformed] for wrong bounds.
func (s *Scan) Read(from Walker) (Page, error) {
	prefix, ok := PrefixOf(s.Start)
	first, last := prefix.Entries(Span{End: []byte{0}})
	if !ok || bytes.Compare(s.Start, first) < 0 || bytes.Compare(s.End, s.Start) < 0 || bytes.Compare(last, s.End) < 0 {
		return Page{}, Malformed
	}
	p := pager{Scan: s, from: from, prefix: prefix, end: s.End, counted: keyLists.Get().(*keyList)}
	defer p.counted.release()
	if err := p.readExisting(); err != nil {
		return Page{}, err
	}
	deleted, err := p.findDeleted()
	if err != nil {
		return Page{}, err
	}
	p.merge(deleted)
	page := Page{Entries: p.found.entries, Visited: p.visited}
	page.Counted = len(p.counted.keys)
	if !bytes.Equal(p.end, s.End) {
		page.Next = p.end
		page.Counted, _ = p.counted.search(prefix.KeyOfEntry(p.end))
	}
	return page, nil
}

// pager builds one page.
type pager struct {
	*Scan

	from   Walker
	prefix Prefix
	// end is that of the page. Each step may lower it.
	end     []byte
	found   foundList
	counted *keyList
	visited int
}

type foundList struct {
	entries []Found
	bytes   int
}

func (l *foundList) add(f Found) {
	l.entries, l.bytes = append(l.entries, f), l.bytes+f.size()
}

func (s *Scan) isFull(l *foundList) bool { return len(l.entries) >= s.Limit || l.bytes >= s.MaxBytes }

// walk passes records to "take" until that refuses one, or they have used up the work.
func (p *pager) walk(start, end []byte, work int, take func(record, value []byte) bool) (next []byte, err error) {
	return p.from.Walk(start, end, func(record, value []byte) bool {
		if work <= 0 || !take(record, value) {
			return false
		}
		p.visited++
		work -= visitWork + len(record) + len(value)
		return true
	})
}

// existed is [Entry.Existed] for an encoded entry. A damaged one tells nothing.
func (s *Scan) existed(entry []byte) (existed, known bool) {
	e, err := DecodeEntry(entry)
	if err != nil {
		return false, false
	}
	return e.Existed(s.Bound)
}

func (p *pager) readExisting() error {
	next, err := p.walk(p.Start, p.end, maxPageWork, func(record, value []byte) bool {
		switch existed, known := p.existed(value); {
		case known && !existed:
		case known && p.OnlyCounts:
			p.counted.add(p.prefix.KeyOfEntry(record))
		case p.isFull(&p.found):
			return false
		default:
			both := slices.Concat(record, value)
			p.found.add(Found{both[:len(record):len(record)], both[len(record):]})
		}
		return true
	})
	if next != nil {
		p.end = next
	}
	return err
}

// findDeleted returns the entries of the page's keys that may have been deleted since the bound. It ends the page
// early if neither source ends within its work.
func (p *pager) findDeleted() ([]Found, error) {
	var inChanges, inRange foundList
	nextChange, nextDeleted, end := p.prefix.Change(p.Bound), p.prefix.retag(p.Start, entryTag, deletedTag), p.prefix.retag(p.end, entryTag, deletedTag)
	damaged := false
	takeChange := func(_, value []byte) bool {
		c, err := DecodeChange(value)
		if damaged = err != nil; damaged || c.Exists() {
			return !damaged
		}
		if record := p.prefix.Entry(c.Key); bytes.Compare(p.Start, record) <= 0 && bytes.Compare(record, p.end) < 0 {
			inChanges.add(Found{record, c.Entry.Encode()})
		}
		return true
	}
	takeDeleted := func(record, value []byte) bool {
		switch existed, known := p.existed(value); {
		case known && !existed:
		case p.isFull(&inRange):
			return false
		default:
			inRange.add(Found{p.prefix.retag(record, deletedTag, entryTag), bytes.Clone(value)})
		}
		return true
	}
	var err error
	for work := firstTurnWork; work <= maxPageWork && !p.isFull(&inRange); work *= 2 {
		if !damaged {
			if nextChange, err = p.walk(nextChange, p.prefix.Head(), work, takeChange); nextChange == nil || err != nil {
				return inChanges.entries, err
			}
		}
		if nextDeleted, err = p.walk(nextDeleted, end, work, takeDeleted); nextDeleted == nil || err != nil {
			return inRange.entries, err
		}
	}
	p.end = p.prefix.retag(nextDeleted, deletedTag, entryTag)
	return inRange.entries, nil
}

// merge adds the deleted keys that the page lacks, and cuts it to its size. Any entry of a key will do, because one that
// is not before the bound is rewound to the same state as its successors.
func (p *pager) merge(deleted []Found) {
	all := p.found.entries
	for _, f := range deleted {
		if _, counted := p.counted.search(p.prefix.KeyOfEntry(f.Record)); !counted {
			all = append(all, f)
		}
	}
	if len(all) > len(p.found.entries) {
		slices.SortStableFunc(all, func(a, b Found) int { return bytes.Compare(a.Record, b.Record) })
		all = slices.CompactFunc(all, func(a, b Found) bool { return bytes.Equal(a.Record, b.Record) })
	}
	p.found = foundList{entries: all[:0]}
	for _, f := range all {
		if bytes.Compare(f.Record, p.end) >= 0 {
			return
		}
		if p.isFull(&p.found) {
			p.end = f.Record
			return
		}
		p.found.add(f)
	}
}

// keyList holds ascending keys without an allocation for each. A count keeps its keys, because one that is deleted during
// the scan is found twice.
type keyList struct {
	bytes []byte
	keys  []keyBounds
}

type keyBounds struct{ from, to int32 }

var keyLists = sync.Pool{New: func() any { return new(keyList) }}

func (l *keyList) add(key []byte) {
	from := len(l.bytes)
	l.bytes = append(l.bytes, key...)
	l.keys = append(l.keys, keyBounds{int32(from), int32(len(l.bytes))})
}

// search returns the number of keys before the given one, and whether the list has it.
func (l *keyList) search(key []byte) (int, bool) {
	return slices.BinarySearchFunc(l.keys, key, func(b keyBounds, key []byte) int { return bytes.Compare(l.bytes[b.from:b.to], key) })
}

func (l *keyList) release() {
	l.bytes, l.keys = l.bytes[:0], l.keys[:0]
	keyLists.Put(l)
}
