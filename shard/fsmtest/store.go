package fsmtest

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// Options configures a Store. The zero value is ready for use.
type Options struct {
	// Shard is the shard ID that appears in errors. The default is 1.
	Shard ident.ShardID
	// VersionBase is the version before the first write. Each write adds one.
	VersionBase uint64
	// Now is the shard's clock; time.Now if nil.
	Now func() time.Time
	// Hashes is the range of key hashes that the shard owns; zero means all hashes. The shard refuses its part of a
	// cross-shard transaction if a key lies outside this range.
	Hashes partition.Range
	// Level is the shard's feature level. The default is level.Newest. Only tests of the old rules for applying may go below level.Oldest.
	Level level.Level
}

// Store is the key-value storage behind the fake routers and fake stores of tests. It wraps a Shard, and adds a
// mutex, a clock and scans. It has no code for specific operations, so a new operation needs no change here.
//
// To inject a delay or a failure, a test wraps Store.Do in its own function.
type Store struct {
	now    func() time.Time
	hashes partition.Range

	mu       sync.Mutex
	shard    *Shard
	seen     map[attempt]bool
	batches  map[attempt]storedBatch
	replayed int
	history  fsm.History
	hasEtcd  bool
	// pins holds a copy of this store for each consistent snapshot of the cluster, by the snapshot's ID.
	pins map[uint64]pin
}

// attempt identifies a write by its client and sequence number, which stay the same when the write is retried.
type attempt struct{ client, sequence uint64 }

// NewStore returns an empty store.
func NewStore(o Options) *Store {
	if o.Now == nil {
		o.Now = time.Now
	}
	shard := newShard(cmp.Or(o.Shard, 1), fsm.State{Level: cmp.Or(o.Level, level.Newest), VersionBase: o.VersionBase})
	hashes := cmp.Or(o.Hashes, partition.Whole)
	return &Store{now: o.Now, shard: shard, hashes: hashes, seen: map[attempt]bool{}, batches: map[attempt]storedBatch{}}
}

func (s *Store) nowMs() uint64 { return uint64(s.now().UnixMilli()) }

// Do executes any request that a router sends to a store.
func (s *Store) Do(r *kvpb.Request) *kvpb.Response {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.check(r); d != nil {
		return kvpb.ErrorResponse(d)
	}
	s.fireTimers(r)
	if r.GetScanPage() != nil {
		return s.scanPage(r)
	}
	if page := r.GetFeedPage(); page != nil {
		return s.feedPage(page, r.GetTarget().GetEpoch().GetGeneration())
	}
	response := s.do(r)
	if got := response.GetGet(); r.LongestValue > 0 && got.GetLength() > uint64(r.LongestValue) {
		got.Value = nil
	}
	if r.Session.GetClient() != 0 && response.GetError() == nil {
		a := attempt{r.Session.Client, r.Session.Sequence}
		if s.seen[a] {
			s.replayed++
		}
		s.seen[a] = true
	}
	return response
}

func (s *Store) scanPage(call *kvpb.Request) *kvpb.Response {
	r, page := call.GetScanPage(), &kvpb.ScanPageResponse{}
	if s.shard.machine.State().Freezes != "" {
		s.shard.Apply(command.Command{Kind: command.Tick}, s.nowMs()) // The freeze may have lapsed.
	}
	freezes := s.shard.machine.State().Freezes
	if freezes.Overlapping(r.Start, r.End, call.FreezeId).ID != 0 { // A real store refuses only a page with an overdue record.
		return kvpb.ErrorResponse(write.FrozenError(0, s.shard.id))
	}
	if r.Etcd != nil {
		pages := fsm.EtcdPages{View: s.shard.view, Limit: int(r.Limit), MaxBytes: int(r.MaxBytes), IsLate: func() bool { return false }}
		page, err := pages.Read(r)
		invariant.NoError(err, "read a page of an etcd")
		cost := work.Units(page.Etcd.Visited)*work.Move + work.Units(len(page.Records))*work.Record
		return &kvpb.Response{Work: uint32(cost), Answer: &kvpb.Response_ScanPage{ScanPage: page}}
	}
	size := 0
	page.Stamps = s.stamps(r, write.FrozenTime(call, freezes))
	for record := range s.records(r, write.FrozenTime(call, freezes)) {
		if r.OnlyStamps {
			break
		}
		if (r.Limit > 0 && len(page.Records) == int(r.Limit)) || (r.MaxBytes > 0 && size >= int(r.MaxBytes)) {
			page.More = true
			break
		}
		if record.Type != kvpb.ValueType_VALUE_TYPE_STRING && !r.KeysOnly && !r.WithTypes {
			return kvpb.ErrorResponse(write.WrongType())
		}
		page.Records = append(page.Records, record)
		page.Last = record.Key
		size += record.SizeVT()
	}
	return &kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: page}}
}

// Scan returns the records that a client's scan request selects. It ignores the page token. Keys that hold
// collections are always included.
func (s *Store) Scan(r *kvpb.ScanRequest) []*kvpb.Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	var found []*kvpb.Record
	for record := range s.records(&kvpb.ScanPageRequest{Start: r.Start, End: r.End, Reverse: r.Reverse, KeysOnly: r.KeysOnly}, 0) {
		if r.Limit > 0 && uint64(len(found)) == r.Limit {
			break
		}
		if bytes.HasPrefix(record.Key, r.Prefix) {
			found = append(found, record)
		}
	}
	return found
}

// Range returns all records in the key range of a request, ignoring the request's limits.
// It adds the stamp of the whole range if the request asks for one.
func (s *Store) Range(r *kvpb.ScanPageRequest) ([]*kvpb.Record, []*kvpb.PageStamp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.OnlyStamps {
		return nil, s.stamps(r, 0)
	}
	return slices.Collect(s.records(r, 0)), s.stamps(r, 0)
}

// stamps ignores expired records, unlike a real store.
func (s *Store) stamps(r *kvpb.ScanPageRequest, frozenMs uint64) []*kvpb.PageStamp {
	if !r.WithStamps {
		return nil
	}
	state := s.shard.machine.State()
	stamp := &kvpb.PageStamp{Shard: uint64(s.shard.id), Version: state.Version(), Stamp: s.shard.machine.Txns().LastRemovalIn(r.Start, r.End)}
	for record := range s.records(&kvpb.ScanPageRequest{Start: r.Start, End: r.End, KeysOnly: true}, frozenMs) {
		stamp.Stamp = max(stamp.Stamp, record.Version)
		stamp.Records++
	}
	return []*kvpb.PageStamp{stamp}
}

// records yields the unexpired records in the key range of a request, at the time frozenMs unless that is zero.
// The caller holds s.mu.
func (s *Store) records(r *kvpb.ScanPageRequest, frozenMs uint64) iter.Seq[*kvpb.Record] {
	return func(yield func(*kvpb.Record) bool) {
		it, err := s.shard.view.Iterate(keys.DataBounds(r.Start, r.End))
		invariant.NoError(err, "open an iterator")
		defer it.Close()
		first, next := it.First, it.Next
		if r.Reverse {
			first, next = it.Last, it.Prev
		}
		now := cmp.Or(frozenMs, max(s.nowMs(), s.shard.machine.State().Time)) // a shard's time never goes back
		for ok := first(); ok; ok = next() {
			stored, err := keys.ParseRecord(it.Value())
			invariant.NoError(err, "parse a record")
			if stored.Expired(now) {
				continue
			}
			stored, err = stored.Assemble(keys.StoredNodes{Get: s.shard.view.Get, Key: keys.UserKey(it.Key()), ID: stored.Collection})
			invariant.NoError(err, "read the chunks of a string")
			record := &kvpb.Record{Key: bytes.Clone(keys.UserKey(it.Key())), Version: stored.Version, ExpiryMs: stored.Expiry}
			record.Type = kvpb.ValueType(stored.Type)
			if r.WithSizes && !stored.IsCollection() {
				record.Size = uint64(len(record.Key) + stored.Len())
			}
			if !r.KeysOnly && (!stored.IsHead() || r.WithHeads) {
				record.Value = bytes.Clone(stored.Value)
			}
			if !yield(record) {
				return
			}
		}
	}
}

// Put sets a key, which must be valid.
func (s *Store) Put(key, value string) {
	s.mustDo(&kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte(key), Value: []byte(value)}}})
}

// Get reads a key, which must be valid.
func (s *Store) Get(key string) *kvpb.GetResponse {
	return s.mustDo(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}}).GetGet()
}

// Clear deletes all keys.
func (s *Store) Clear() {
	request := &kvpb.Request{Call: &kvpb.Request_DeletePage{DeletePage: &kvpb.DeletePageRequest{Limit: command.MaxDeletes}}}
	for {
		page := s.mustDo(request).GetDeletePage()
		if len(page.Next) == 0 {
			return
		}
	}
}

func (s *Store) mustDo(r *kvpb.Request) *kvpb.Response {
	response := s.Do(r)
	invariant.True(response.GetError() == nil, "fsmtest: %v", response.GetError())
	return response
}

// Frozen reports whether the shard had a freeze at its last entry.
func (s *Store) Frozen() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shard.machine.State().Freezes != ""
}

// Len is the number of keys.
func (s *Store) Len() int { return len(s.Scan(&kvpb.ScanRequest{KeysOnly: true})) }

// Writes counts the changes to all keys.
func (s *Store) Writes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int(s.shard.machine.State().Sequence)
}

// WritesOf returns how often the given key was changed in the engine.
func (s *Store) WritesOf(key string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shard.changes[key]
}

// Replayed returns how many writes the store has recognized as retries and answered without an error.
func (s *Store) Replayed() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.replayed
}
