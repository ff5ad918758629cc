package fsm

import (
	"bytes"
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/keys"
)

// maxIdleReports ends a walk among the engine's tombstones, after about 16,000 of them. A read of many deleted keys would
// otherwise pass all the remaining tombstones for each of its pages.
const maxIdleReports = 256

// EtcdPages reads the pages of requests with [kvpb.ScanPageRequest.Etcd]. It needs no machine, so any goroutine may use one.
type EtcdPages struct {
	View engine.FixedView
	// Limit and MaxBytes are those of the request, within the store's own.
	Limit, MaxBytes int
	// IsLate is called regularly. The page ends soon after it has returned true.
	IsLate func() bool
}

// Read returns one page.
func (p EtcdPages) Read(ask *kvpb.ScanPageRequest) (*kvpb.ScanPageResponse, error) {
	scan := etcd.Scan{
		Start: ask.Start, End: ask.End, Bound: etcd.Position{Revision: ask.Etcd.Revision, Sub: ask.Etcd.Sub}, OnlyCounts: ask.Etcd.OnlyCounts,
		Limit: p.Limit, MaxBytes: p.MaxBytes,
	}
	page, err := scan.Read(p)
	if errors.Is(err, etcd.Malformed) {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "the bounds of the scan are not those of an etcd's keys")
	}
	if err != nil {
		return nil, err
	}
	records, all := make([]*kvpb.Record, len(page.Entries)), make([]kvpb.Record, len(page.Entries))
	for i, found := range page.Entries {
		all[i].Key, all[i].Value = found.Record, found.Entry
		records[i] = &all[i]
	}
	return &kvpb.ScanPageResponse{
		Records: records, More: page.Next != nil,
		Etcd: &kvpb.EtcdPage{Counted: uint32(page.Counted), Visited: uint32(page.Visited), Next: page.Next},
	}, nil
}

var errWalkEnds = errors.New("the walk ends early")

// Walk implements etcd.Walker.
func (p EtcdPages) Walk(start, end []byte, take func(key, value []byte) bool) (next []byte, err error) {
	it, err := p.View.Iterate(keys.DataBounds(start, end))
	if err != nil {
		return nil, err
	}
	defer it.Close()
	idle := 0
	it.OnProgress(func(at []byte) error {
		idle++
		if ends := p.IsLate() || idle > maxIdleReports; !ends || bytes.Compare(keys.UserKey(at), start) <= 0 {
			return nil
		}
		next = bytes.Clone(keys.UserKey(at))
		return errWalkEnds
	})
	for ok := it.First(); ok; ok = it.Next() {
		record, err := keys.ParseRecord(it.Value())
		if err != nil {
			return nil, err
		}
		if key := keys.UserKey(it.Key()); !take(key, record.Value) {
			return bytes.Clone(key), nil
		}
		idle = 0
	}
	if next != nil {
		return next, nil
	}
	return nil, it.Err()
}
