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
	// maxShortLived bounds the list of one machine, at 24 bytes each.
	maxShortLived = 32 << 10
)

// shortLived lists strings with a short TTL, by ascending version, so that a Reap need not read
// them from the engine. It is only a cache: a replica that lacks a record reads it, with the same result.
//
// Invariant: a listed record that is not gone is the newest of its key. Every write sees the
// expiring record that it replaces, because it must also remove it from the index.
type shortLived []shortLivedRecord

type shortLivedRecord struct {
	version, keyHash uint64
	expiry           uint64 // 0 once the record is gone
}

// add lists the record of a write if it is short-lived and there is room.
func (s *shortLived) add(w *write, nowMs uint64) {
	r := &w.record
	if w.deleted || r.Expiry == 0 || r.Expiry > nowMs+maxShortTTLMs || r.IsHead() || len(*s) == maxShortLived {
		return
	}
	*s = append(*s, shortLivedRecord{version: r.Version, keyHash: murmur3.Sum64(w.key), expiry: r.Expiry})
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
	if first := slices.IndexFunc(*s, func(r shortLivedRecord) bool { return r.expiry != 0 }); first >= 0 {
		*s = (*s)[first:]
	} else {
		*s = nil
	}
}

// rollback discards the records above a version, whose numbers will be used again.
func (s *shortLived) rollback(version uint64) {
	end, _ := slices.BinarySearchFunc(*s, version+1, compareVersion)
	*s = (*s)[:end]
}

func (s *shortLived) find(version uint64) *shortLivedRecord {
	at, found := slices.BinarySearchFunc(*s, version, compareVersion)
	if !found {
		return nil
	}
	return &(*s)[at]
}

func compareVersion(r shortLivedRecord, version uint64) int { return cmp.Compare(r.version, version) }
