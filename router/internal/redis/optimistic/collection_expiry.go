package optimistic

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

// isCacheable reports whether a record may be used for speculative reads. A Redis hash with expiring fields may not.
// Only a real read makes the shard remove expired fields (C29). Without such a read the key's version stays the same,
// so a job that saw a long-expired field in the cache could still commit.
func isCacheable(r *kvpb.GetResponse) bool {
	return firstFieldExpiry(r) == 0
}

// usesFieldTTL reports whether a command sets, reads or acts on the TTL of a field of a hash.
func usesFieldTTL(c *command.Command) bool {
	if c.Kind == command.Collection || c.Kind == command.CollectionRead {
		code := collection.CodeOf(c.Value)
		return code == collection.HExpire || code == collection.HPTTL || code == collection.HReap
	}
	return slices.ContainsFunc(c.Writes, func(part command.Command) bool { return usesFieldTTL(&part) })
}

// ensureShardTimeForFields makes sure that the time of an entry's shard is known before an op uses the TTL of a
// field. The commit sends each op with the timestamp that it had in the router, and a field's TTL counts from that
// timestamp. The timestamp must therefore come from the shard's clock, and not from the router's.
func (tx *Tx) ensureShardTimeForFields(e *entry) error {
	if tx.clock.shardMs(e.hash) != 0 {
		return nil
	}
	nowMs := tx.reads[string(e.key)].GetNowMs()
	// The record lacks the shard's time unless it came from a get of this key. For example, it lacks the time after a
	// speculative read, or if the key was overwritten without a read.
	if nowMs == 0 {
		return tx.fetchShardTime(e)
	}
	tx.clock.set(e.hash, nowMs)
	return nil
}

// checkFieldExpiry returns a conflict if the attempt may have seen a field alive, and then read another key after
// that field had expired. The commit would not notice this, because it ignores expired fields (C29). If there is no
// such field, all reads that the commit confirms were valid together at the time of the last read.
//
// The next attempt reads only the Redis hashes with expiring fields again, and reuses all other reads. No other key
// is then read after them, so the attempt succeeds even if fields expire all the time.
func (tx *Tx) checkFieldExpiry() error {
	// first is the Redis hash with the field that expires soonest, and expiryMs is that field's expiry time.
	var first entry
	var expiryMs uint64
	for key, r := range tx.reads {
		if ms := firstFieldExpiry(r.GetResponse); ms != 0 && (expiryMs == 0 || ms < expiryMs) && tx.compares(key) {
			first, expiryMs = tx.entries[key], ms
		}
	}
	if expiryMs == 0 || tx.lastReadMs(&first) < expiryMs {
		return nil
	}
	c := &conflict{hash: first.hash, reused: map[string]*kvpb.GetResponse{}}
	for key, r := range tx.reads {
		if !tx.wide && tx.compares(key) && !r.speculative && firstFieldExpiry(r.GetResponse) == 0 {
			c.reused[key] = r.GetResponse
		}
	}
	return c
}

// firstFieldExpiry returns the Unix time at which the first field of a hash expires. It returns zero if no field
// expires, or if the record is not a hash.
func firstFieldExpiry(r *kvpb.GetResponse) uint64 {
	if r.GetType() != kvpb.ValueType_VALUE_TYPE_HASH {
		return 0
	}
	return collection.FirstFieldExpiry(r.Value)
}

// compares reports whether the commit checks that a key is unchanged. It does so if a job has read the key before any
// job overwrote the key.
func (tx *Tx) compares(key string) bool {
	e, used := tx.entries[key]
	return used && !e.blind
}

// lastReadMs returns an upper bound for the shard's time at the attempt's last read. Scans and speculative reads do
// not report the shard's time. For such reads, the bound is the time at which the given entry was read, plus the time
// that has passed on the router.
func (tx *Tx) lastReadMs(e *entry) (lastMs uint64) {
	readMs := cmp.Or(tx.reads[string(e.key)].GetNowMs(), tx.clock.nowMs(e.hash))
	boundAt := func(t time.Time) uint64 { return readMs + uint64(t.UnixMilli()) + 1 - tx.clock.routerMs }
	nowMs := boundAt(time.Now())
	if tx.pages.used {
		lastMs = nowMs
	}
	for key, r := range tx.reads {
		switch {
		case r.reused, !tx.compares(key):
		// A key that was assumed absent may exist, and expire just before the commit.
		case r.speculative && !r.Found:
			lastMs = max(lastMs, boundAt(tx.deadline))
		case r.speculative:
			lastMs = max(lastMs, nowMs)
		default:
			lastMs = max(lastMs, r.GetNowMs())
		}
	}
	return lastMs
}
