package optimistic

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// clock is the time of one attempt. It does not advance, so the TTLs of all keys of a hash count from the same moment.
// Each hash has its own time, because the clocks of two shards differ.
//
// A new TTL normally stays relative, and starts at the commit. But a job that has read a TTL may write it back, which
// would extend the key's life by the time from read to commit at every call. The new TTLs of such a job therefore count
// from the shard's time at the read.
//
// A lock with such a TTL still lasts as long as its client may assume, namely from the moment at which the client sent
// the call. The shard's leader read its clock after every job of the round had arrived. Neither the router's clock nor
// that of another shard gives such a bound, so no stored expiry is derived from them.
type clock struct {
	// routerMs is the router's Unix time at the start of the attempt.
	routerMs uint64
	// firstHash is the first hash whose shard's time has become known. Most rounds see only one, and so need no map.
	firstHash partition.Hash
	// firstMs is the Unix time of the shard that holds the hash in the field firstHash. It is zero if no shard's time
	// is known.
	firstMs uint64
	// othersMs holds the shard's time for each further hash.
	othersMs map[partition.Hash]uint64
}

func newClock() clock { return clock{routerMs: uint64(time.Now().UnixMilli())} }

// learn derives the time of a hash's shard from a record's expiry time and remaining TTL. It does nothing if the
// record has no expiry, or if the shard's time is known already.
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

// shardMs returns the time of a hash's shard, or zero if it is not known.
func (c *clock) shardMs(hash partition.Hash) uint64 {
	if hash == c.firstHash {
		return c.firstMs
	}
	return c.othersMs[hash]
}

// nowMs returns the time of a hash's shard if it is known, and otherwise the router's time.
func (c *clock) nowMs(hash partition.Hash) uint64 { return cmp.Or(c.shardMs(hash), c.routerMs) }

// expiryOf returns the Unix time at which an entry expires, or zero if it never does.
func (c *clock) expiryOf(e entry) uint64 {
	if ttl := e.newExpiry.GetTtlMs(); ttl != 0 {
		return c.nowMs(e.hash) + ttl
	}
	return e.expiryMs
}

// SawTTL records that the current job has read the TTL of a key. The TTLs that the job sets afterwards count from the
// moment of that read.
func (tx *Tx) SawTTL(key []byte) {
	e := tx.entries[string(key)]
	startsAtCommit := e.newExpiry.GetTtlMs() != 0
	if e.expiryMs != 0 && !startsAtCommit {
		tx.ttlFromRead = true
	}
}

// ttlStartsAtCommit reports whether a TTL that the current job sets on a key of this hash is sent as a relative time.
func (tx *Tx) ttlStartsAtCommit(hash partition.Hash) bool {
	return !tx.ttlFromRead || tx.clock.shardMs(hash) == 0
}

func expiryAt(ms uint64) *kvpb.Expiry {
	return &kvpb.Expiry{Is: &kvpb.Expiry_AtMs{AtMs: min(ms, command.MaxTime)}}
}

// needsTime reports whether the result of a command can depend on a key's remaining TTL. A get that returns the value
// does not count, because callers ask for a TTL with a get that omits the value.
func needsTime(c *command.Command) bool {
	return c.Kind == command.Read && !c.ReturnPrevious || c.When != command.Always || c.Expiry.Lifetime == command.Until ||
		slices.ContainsFunc(c.Writes, func(part command.Command) bool { return needsTime(&part) })
}

// ensureShardTime fetches the time of an entry's shard if the entry has an expiry that may come from a speculative
// read. A real read shows the shard's time, but a cached record does not.
func (tx *Tx) ensureShardTime(e *entry) error {
	if !tx.speculative || e.expiryMs == 0 || e.newExpiry.GetTtlMs() != 0 || tx.clock.shardMs(e.hash) != 0 {
		return nil
	}
	return tx.fetchShardTime(e)
}

// fetchShardTime reads an entry's key only to learn the time of its shard.
func (tx *Tx) fetchShardTime(e *entry) error {
	var response *kvpb.Response
	tx.Blocked(func() { response = tx.runner.call(lookup{key: e.key}.request(tx.unconfirmed), tx.options()) })
	tx.job.chargeRead(response)
	nowMs := response.GetGet().GetNowMs()
	// If the read has failed, the next attempt reads the key in the ordinary manner, and handles any failure there.
	if nowMs == 0 {
		return &conflict{hash: e.hash}
	}
	tx.clock.set(e.hash, nowMs)
	return nil
}
