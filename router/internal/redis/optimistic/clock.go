package optimistic

import (
	"cmp"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// clock is the time of one attempt. It does not advance, so the TTLs of all keys of a hash count
// from one moment. Each hash has its own, because the clocks of two shards differ.
//
// A new TTL normally stays relative, and starts at the commit. But a job that has read a TTL may
// write it back, which would add the time from read to commit at every call. The TTLs of such a
// job count from the shard's time instead.
//
// A lock still lasts as long as its client may assume: the TTL from when it sent the call. The
// shard's leader took that time after every job of the round had arrived. Neither the router's
// clock nor that of another shard gives such a bound, so no stored expiry is derived from them.
type clock struct {
	routerMs uint64
	// Only a record with an expiry shows the time of its shard. Most rounds see one hash.
	firstHash partition.Hash
	firstMs   uint64
	othersMs  map[partition.Hash]uint64
}

func newClock() clock { return clock{routerMs: uint64(time.Now().UnixMilli())} }

func (c *clock) learn(hash partition.Hash, r *kvpb.GetResponse) {
	if r.ExpiryMs != 0 && c.shardMs(hash) == 0 {
		c.set(hash, r.ExpiryMs-r.TtlMs)
	}
}

func (c *clock) set(hash partition.Hash, ms uint64) {
	switch {
	case c.firstMs == 0:
		c.firstHash, c.firstMs = hash, ms
	case c.othersMs == nil:
		c.othersMs = map[partition.Hash]uint64{hash: ms}
	default:
		c.othersMs[hash] = ms
	}
}

// shardMs is zero if no record has shown it.
func (c *clock) shardMs(hash partition.Hash) uint64 {
	if hash == c.firstHash {
		return c.firstMs
	}
	return c.othersMs[hash]
}

func (c *clock) nowMs(hash partition.Hash) uint64 { return cmp.Or(c.shardMs(hash), c.routerMs) }

// expiryOf returns when an entry expires, or 0 for never.
func (c *clock) expiryOf(e entry) uint64 {
	if ttl := e.newExpiry.GetTtlMs(); ttl != 0 {
		return c.nowMs(e.hash) + ttl
	}
	return e.expiryMs
}

// SawTTL records that the job has read the TTL of a key. The TTLs that it sets afterwards count
// from the same moment.
func (tx *Tx) SawTTL(key []byte) {
	e := tx.entries[string(key)]
	startsAtCommit := e.newExpiry.GetTtlMs() != 0
	if e.expiryMs != 0 && !startsAtCommit {
		tx.ttlFromRead = true
	}
}

// ttlStartsAtCommit reports whether a new TTL of a key with that hash stays relative.
func (tx *Tx) ttlStartsAtCommit(hash partition.Hash) bool {
	return !tx.ttlFromRead || tx.clock.shardMs(hash) == 0
}

func expiryAt(ms uint64) *kvpb.Expiry {
	return &kvpb.Expiry{Is: &kvpb.Expiry_AtMs{AtMs: min(ms, command.MaxTime)}}
}
