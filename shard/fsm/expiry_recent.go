package fsm

import (
	"cmp"
	"slices"

	"github.com/twmb/murmur3"

	"github.com/miruvor/miruvor/shard/keys"
)

const (
	// maxShortTTLMs keeps the lists of a store to its writes in this time, unless removals fall behind.
	maxShortTTLMs = 10_000
	// maxShortLived bounds the list of one machine. Those of an applier share a budget in its Cache.
	maxShortLived         = 32 << 10
	shortLivedRecordBytes = 24
)

// shortLived lists strings with a short TTL, by ascending version, so that a Reap need not read
// them from the engine. It is only a cache: a replica that lacks a record reads it, with the same result.
//
// Invariant: a listed record that is not gone is the newest of its key. Every write sees the
// expiring record that it replaces, because it must also remove it from the index.
type shortLived struct {
	records []shortLivedRecord
	// allocated is the length of the array in which records lie, and cache what it is charged to.
	allocated int
	cache     *Cache
}

type shortLivedRecord struct {
	version, keyHash uint64
	expiry           uint64 // 0 once the record is gone
}

// add lists the record of a write if it is short-lived and there is room.
func (s *shortLived) add(w *write, nowMs uint64, cache *Cache) {
	r := &w.record
	if w.deleted || r.Expiry == 0 || r.Expiry > nowMs+maxShortTTLMs || r.IsHead() {
		return
	}
	if len(s.records) == cap(s.records) && !s.grow(cache) {
		return
	}
	s.records = append(s.records, shortLivedRecord{version: r.Version, keyHash: murmur3.Sum64(w.key), expiry: r.Expiry})
}

// grow moves the records to an array of twice their number, if that fits the budget and gains enough
// to pay for the copy.
func (s *shortLived) grow(cache *Cache) bool {
	if s.allocated == 0 {
		s.cache = cache
	}
	n := min(max(2*len(s.records), 4), maxShortLived)
	if n-len(s.records) < n/8 || !s.cache.takeForShortLived((n-s.allocated)*shortLivedRecordBytes) {
		return false
	}
	s.records, s.allocated = append(make([]shortLivedRecord, 0, n), s.records...), n
	return true
}

// release empties the list and frees its budget.
func (s *shortLived) release() {
	s.cache.takeForShortLived(-s.allocated * shortLivedRecordBytes)
	*s = shortLived{}
}

// get returns the newest record of a key without its value, if it is listed under this version.
func (s *shortLived) get(key []byte, version uint64) *keys.Record {
	r := s.find(version)
	if r == nil || r.expiry == 0 || r.keyHash != murmur3.Sum64(key) {
		return nil
	}
	return &keys.Record{Version: version, Expiry: r.expiry}
}

// remove follows each write that replaces an expiring record.
func (s *shortLived) remove(version uint64) {
	r := s.find(version)
	if r == nil {
		return
	}
	r.expiry = 0
	if first := slices.IndexFunc(s.records, func(r shortLivedRecord) bool { return r.expiry != 0 }); first >= 0 {
		s.records = s.records[first:]
	} else {
		s.release()
	}
}

// rollback discards the records above a version, whose numbers will be used again.
func (s *shortLived) rollback(version uint64) {
	end, _ := slices.BinarySearchFunc(s.records, version+1, compareVersion)
	s.records = s.records[:end]
}

func (s *shortLived) find(version uint64) *shortLivedRecord {
	at, found := slices.BinarySearchFunc(s.records, version, compareVersion)
	if !found {
		return nil
	}
	return &s.records[at]
}

func compareVersion(r shortLivedRecord, version uint64) int { return cmp.Compare(r.version, version) }
