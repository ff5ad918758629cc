package optimistic

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

// isCacheable reports whether a record may be cached for speculative reads. A Redis hash with expiring fields may
// not.
//
// A cached copy of such a hash could show a job an expired field, and the commit would not detect that. The key's
// version changes only when a read on the shard removes the expired fields (C29).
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

// checkFieldExpiry returns a conflict if a field of a Redis hash may have expired before the transaction's last read.
// A job could otherwise see that field together with a value that was written after the field expired. The commit
// would not detect this, because it does not check for expired fields (C29).
//
// The next attempt rereads the hashes that have expiring fields, and reuses all other reads. Those hashes are then
// read last, so the attempt succeeds even if fields keep expiring.
//
// Under a freeze the fields outlive their time, until a client has seen them expire. That gives the hash a new version.
func (tx *Tx) checkFieldExpiry() error {
	if tx.freezeID != 0 {
		return nil
	}
	// Find the field that expires soonest. expiryMs is its expiry time, and "first" is the Redis hash that holds it.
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

// firstFieldExpiry returns the earliest expiry among the fields of a Redis hash, as a Unix time. It returns zero if
// no field expires, or if the record is not a hash.
func firstFieldExpiry(r *kvpb.GetResponse) uint64 {
	if r.GetType() != kvpb.ValueType_VALUE_TYPE_HASH {
		return 0
	}
	return collection.FirstFieldExpiry(r.Value)
}

// compares reports whether the commit will check the key's version. That is true for every key that a job has used,
// unless the key was overwritten without being read.
func (tx *Tx) compares(key string) bool {
	e, used := tx.entries[key]
	return used && !e.blind
}

// lastReadMs returns an upper bound on the time of the transaction's last read. It uses the clock of the shard that
// holds e.key.
//
// The response to a get includes the time of the read. The time of a scan or a speculative read must be estimated.
// The estimate is the time at which e.key was read, plus the duration of the attempt so far.
func (tx *Tx) lastReadMs(e *entry) (lastMs uint64) {
	readMs := cmp.Or(tx.reads[string(e.key)].GetNowMs(), tx.clock.nowMs(e.hash))
	boundAt := func(t time.Time) uint64 { return readMs + uint64(t.Sub(tx.clock.began).Milliseconds()) + 1 }
	nowMs := boundAt(time.Now())
	if tx.pages.used {
		lastMs = nowMs
	}
	for key, r := range tx.reads {
		switch {
		case r.reused, !tx.compares(key):
		// If a speculative read has assumed that the key is absent, count it as a read at the time of the commit. The
		// commit proves nothing about earlier times, because the key may have expired just before it. The commit's
		// time is still unknown, so use the deadline as an upper bound.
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
