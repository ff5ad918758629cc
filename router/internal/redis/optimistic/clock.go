package optimistic

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// clock holds the time that jobs see during one attempt of a round. That time does not advance. Each partition hash
// has its own time, because the clocks of shards differ.
//
// A new TTL normally starts at the commit. But a job that reads a TTL and writes it back would then extend the key's
// life. So once a job has read a TTL, its new TTLs start at the time of that read.
//
// This earlier start is safe even for a lock that must not expire early. The TTL still starts after the client has
// sent its command, and a client can rely on nothing more. The start time must come from the key's own shard, because
// any other clock could lag and shorten the TTL.
type clock struct {
	// began is the router's time at the start of the attempt.
	began time.Time
	// firstHash is the first partition hash whose shard has reported its time. Further hashes go into the map
	// othersMs. Most rounds use only one hash, and so never allocate that map.
	firstHash partition.Hash
	// firstMs is the Unix time on the shard that owns the partition hash firstHash. It is zero until a shard has
	// reported its time in this attempt.
	firstMs uint64
	// othersMs maps each partition hash other than firstHash to the Unix time on the shard that owns it.
	othersMs map[partition.Hash]uint64
}

func newClock() clock { return clock{began: time.Now()} }

func (c *clock) routerMs() uint64 { return uint64(c.began.UnixMilli()) }

// learn derives a shard's current time from the response r, and records it for the given partition hash. The time is
// the key's expiry time minus its remaining TTL. learn does nothing if the key has no expiry, or if the shard's time
// is already known. A lease can outlive its expiry time, and then only r.NowMs is right.
func (c *clock) learn(hash partition.Hash, r *kvpb.GetResponse) {
	if r.ExpiryMs != 0 && c.shardMs(hash) == 0 {
		c.set(hash, max(r.NowMs, r.ExpiryMs-r.TtlMs))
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

// shardMs returns the Unix time on the shard that owns a partition hash, or zero if that time is not known.
func (c *clock) shardMs(hash partition.Hash) uint64 {
	if hash == c.firstHash {
		return c.firstMs
	}
	return c.othersMs[hash]
}

// nowMs returns the Unix time on the shard that owns a partition hash. If that time is not known, it returns the
// router's time.
func (c *clock) nowMs(hash partition.Hash) uint64 { return cmp.Or(c.shardMs(hash), c.routerMs()) }

// expiryOf returns the Unix time at which the key e.key expires, or zero if it never does.
func (c *clock) expiryOf(e entry) uint64 {
	if ttl := e.newExpiry.GetTtlMs(); ttl != 0 {
		return c.nowMs(e.hash) + ttl
	}
	return e.expiryMs
}

// SawTTL records that the current job has read the TTL of a key. The TTLs that the job sets afterwards count from
// that read instead of from the commit. Otherwise writing the same TTL back would extend the key's life.
func (tx *Tx) SawTTL(key []byte) {
	e := tx.entries[string(key)]
	startsAtCommit := e.newExpiry.GetTtlMs() != 0
	if e.expiryMs != 0 && !startsAtCommit {
		tx.ttlFromRead = true
	}
}

// ttlStartsAtCommit reports whether a new TTL on a key with this partition hash starts at the commit, as it normally
// does.
//
// A job that has read a TTL might write it back, which must not extend the key's life. So such a job's TTLs start at
// its read instead, provided that the shard's time at that read is known.
func (tx *Tx) ttlStartsAtCommit(hash partition.Hash) bool {
	return !tx.ttlFromRead || tx.clock.shardMs(hash) == 0
}

func expiryAt(ms uint64) *kvpb.Expiry {
	return &kvpb.Expiry{Is: &kvpb.Expiry_AtMs{AtMs: min(ms, command.MaxTime)}}
}

// needsTime reports whether a command needs the shard's current time to compute or compare TTLs. A read needs the
// time only if it omits the key's value, because commands such as PTTL are sent that way.
func needsTime(c *command.Command) bool {
	return (c.Kind == command.Read && !c.ReturnPrevious) || c.When != command.Always || c.Expiry.Lifetime == command.Until ||
		slices.ContainsFunc(c.Writes, func(part command.Command) bool { return needsTime(&part) })
}

// ensureShardTimeForTTL asks a key's shard for its current time, which is needed to compute the key's remaining TTL.
// It asks only if the key has an expiry and the attempt has made speculative reads. A real read returns the shard's
// time, but a speculative one does not.
func (tx *Tx) ensureShardTimeForTTL(e *entry) error {
	if !tx.speculative || e.expiryMs == 0 || e.newExpiry.GetTtlMs() != 0 || tx.clock.shardMs(e.hash) != 0 {
		return nil
	}
	return tx.fetchShardTime(e)
}

// ensureShardTime makes sure that tx.clock has the time of the key's shard.
func (tx *Tx) ensureShardTime(e *entry) error {
	if tx.clock.shardMs(e.hash) != 0 {
		return nil
	}
	nowMs := tx.reads[string(e.key)].GetNowMs()
	// nowMs is zero if the key came from the router's cache, or was overwritten without being read.
	if nowMs == 0 {
		return tx.fetchShardTime(e)
	}
	tx.clock.set(e.hash, nowMs)
	return nil
}

// fetchShardTime learns the current time on the shard that holds e.key. It reads the key, and uses only the
// response's timestamp.
func (tx *Tx) fetchShardTime(e *entry) error {
	if tx.dry.on {
		return nil
	}
	if tx.pages.covers(e.key) {
		return tx.pages.learnTime(tx, e.key)
	}
	var response *kvpb.Response
	tx.Blocked(func() { response = tx.runner.call(lookup{key: e.key}.request(tx), tx.options()) })
	tx.job.chargeRead(response)
	got := response.GetGet()
	// If the read has failed, report a conflict. The next attempt then reads the key in the ordinary manner, which
	// handles failures.
	if got == nil {
		return &conflict{hash: e.hash}
	}
	tx.noteShardTime(got.NowMs)
	tx.clock.set(e.hash, got.NowMs)
	return nil
}
