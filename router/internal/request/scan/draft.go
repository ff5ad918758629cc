package scan

import (
	"context"
	"errors"
	"sync"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/shard/partition"
)

// Division is a client's scan. It calls scan for each of its ranges of full keys, in order, and passes the results to
// send in the client's form. It may be called repeatedly.
type Division func(send func(*kvpb.ScanResponse) error, scan plainkeys.ScanFunc) error

// ReadSmall returns all records of a scan as they were at one moment (B50). It returns nil if the scan needs a snapshot
// for that, because it is large, its keys keep changing, or a store is too old. The caller must be within [Scanner.Occupy].
func (s *Scanner) ReadSmall(ctx context.Context, divide Division) (*kvpb.ScanResponse, error) {
	for attempt := range draftAttempts {
		d := &draft{scanner: s, confirmed: attempt > 0, result: &kvpb.ScanResponse{Complete: true}}
		err := divide(d.keep, func(r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error { return d.read(ctx, r, send) })
		if err == nil {
			err = d.validate(ctx)
		}
		switch {
		case err == nil:
			return d.result, nil
		case errors.Is(err, errNeedsSnapshot):
			return nil, nil
		case errors.Is(err, errChanged):
		case kvpb.DetailOf(err).GetWrongType() && !d.confirmed: // a deposed leader may have shown the collection
		default:
			return nil, err
		}
	}
	return nil, nil
}

var (
	errNeedsSnapshot = errors.New("the scan needs a snapshot")
	errChanged       = errors.New("the range has changed")
)

// draft is one attempt to read a small scan without a snapshot, which would cost three requests for each shard.
//
// It reads the live shards and keeps the records. Then it asks for the stamps of the same keys. If no shard has written
// or removed one of them since its first page, and as many are present, all records held when the second read began.
// That read is linearizable and waits for locks, so the first one needs no confirmation by a majority (X23).
type draft struct {
	scanner *Scanner
	// confirmed makes the first read linearizable too. That of a single shard always is, because it may be the only one.
	confirmed bool
	ranges    []*draftRange
	result    *kvpb.ScanResponse
	bytes     int
	maxBytes  int
}

// draftRange is what a [draft] has read of one range of full keys.
type draftRange struct {
	hashes partition.Range
	// keys ends at the last record if a limit has stopped the scan. Writes beyond that record are then no conflict.
	keys      span
	records   uint64
	confirmed bool
	stamps    stamps
}

func (d *draft) read(ctx context.Context, r *kvpb.ScanRequest, send func(*kvpb.ScanResponse) error) error {
	s := d.scanner
	if err := s.Check(ctx, r); err != nil {
		return err
	}
	if r.WithSizes {
		send = s.addingSizes(ctx, send)
	}
	read := &draftRange{hashes: partition.OfKeys(bounds(r.Prefix, r.Start, r.End)), confirmed: true}
	d.ranges, d.maxBytes = append(d.ranges, read), draftBytesInOneShard
	if read.hashes == partition.Whole {
		read.confirmed, d.maxBytes = d.confirmed, draftBytes
	}
	from := s.stamping(&read.stamps, func(page *kvpb.ScanPageRequest) { page.Unconfirmed = !read.confirmed })
	return s.mergeFrom(ctx, from, r, func(m *merge) error {
		read.keys = m.span
		return sendRecords(m, r, func(message *kvpb.ScanResponse) error {
			read.records += uint64(len(message.Records))
			read.keys = m.span
			if len(message.NextPageToken) > 0 {
				read.keys.stopAt(message.Records[len(message.Records)-1].Key)
			}
			return send(message)
		})
	})
}

func (d *draft) keep(message *kvpb.ScanResponse) error {
	d.bytes += message.SizeVT()
	if d.bytes > d.maxBytes {
		return errNeedsSnapshot
	}
	d.result.Records = append(d.result.Records, message.Records...)
	d.result.NextPageToken = message.NextPageToken
	return nil
}

func (d *draft) validate(ctx context.Context) error {
	if len(d.ranges) == 1 && d.ranges[0].confirmed && d.ranges[0].stamps.isOneView() {
		return nil
	}
	for _, read := range d.ranges {
		if err := d.scanner.compare(ctx, read); err != nil {
			return err
		}
	}
	return nil
}

// compare asks for the stamps of a range again, and returns errChanged unless they match.
func (s *Scanner) compare(ctx context.Context, read *draftRange) error {
	if read.stamps.areMissing() {
		return errNeedsSnapshot
	}
	var second stamps
	from := s.stamping(&second, func(page *kvpb.ScanPageRequest) { page.OnlyStamps = true })
	keys := span{start: read.keys.start, end: read.keys.end, keysOnly: true, anyType: true}
	held := s.gathered.Begin()
	defer held.End()
	// The pages have no records, so the merge reads them all before it could yield one.
	if err := newMerge(ctx, from, &kvpb.ScanRequest{}, keys, held).begin(read.hashes, s.windowBytes); err != nil {
		return err
	}
	switch {
	case second.areMissing():
		return errNeedsSnapshot
	case !second.confirm(&read.stamps, read.records):
		return errChanged
	}
	return nil
}

// stamping returns a source that reads the live shards, and collects the stamps of their pages.
func (s *Scanner) stamping(into *stamps, adjust func(*kvpb.ScanPageRequest)) source {
	return leadersOf(s.calls.Routes, func(ctx context.Context, from parts.Piece, page *kvpb.ScanPageRequest, respond func(*kvpb.Response)) {
		page.WithStamps = true
		adjust(page)
		others := len(page.Others.GetShards())
		s.fetchPage(ctx, from, page, func(response *kvpb.Response) {
			if got := response.GetScanPage(); got != nil {
				into.add(got, others)
			}
			respond(response)
		})
	})
}

// stamps holds those of one read of a range. Pages arrive on other goroutines, a prefetched one even after the read.
type stamps struct {
	mu  sync.Mutex
	all []*kvpb.PageStamp
	// missing says that a store has not given the stamp of a shard, as one of an older release does.
	missing bool
}

func (s *stamps) add(page *kvpb.ScanPageResponse, others int) {
	shards := 1
	if page.Merged {
		shards += others - len(page.LeftOut)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, page.Stamps...)
	s.missing = s.missing || len(page.Stamps) != shards
}

func (s *stamps) areMissing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.missing
}

// isOneView reports whether one page of one shard has served the read, and shows the state at its check of locks.
func (s *stamps) isOneView() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.missing && len(s.all) == 1 && s.all[0].Stamp <= s.all[0].Version
}

// confirm reports whether a second read has found that many records, and no change since the first.
func (s *stamps) confirm(first *stamps, records uint64) bool {
	versions := first.versions()
	s.mu.Lock()
	defer s.mu.Unlock()
	var found uint64
	for _, stamp := range s.all {
		if version, ok := versions[stamp.Shard]; !ok || stamp.Stamp > version { // A split brings new shards.
			return false
		}
		found += uint64(stamp.Records)
	}
	return found == records
}

// versions returns for each shard the version up to which all its pages have every write.
func (s *stamps) versions() map[uint64]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	versions := make(map[uint64]uint64, len(s.all))
	for _, stamp := range s.all {
		if version, ok := versions[stamp.Shard]; !ok || stamp.Version < version {
			versions[stamp.Shard] = stamp.Version
		}
	}
	return versions
}
