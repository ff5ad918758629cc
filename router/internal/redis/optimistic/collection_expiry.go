package optimistic

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

// mayBeGuessed reports false for a hash with fields that expire. Only a read has those reaped, and the
// commit of a job does not (C29), so its version could hold although a field had expired before the job began.
func mayBeGuessed(r *kvpb.GetResponse) bool {
	return firstFieldExpiry(r) == 0
}

// timesFields reports whether a command sets or reads the TTL of a field.
func timesFields(c *command.Command) bool {
	if c.Kind == command.Collection || c.Kind == command.CollectionRead {
		code := collection.CodeOf(c.Value)
		return code == collection.HExpire || code == collection.HPTTL
	}
	return slices.ContainsFunc(c.Writes, func(part command.Command) bool { return timesFields(&part) })
}

// readTimeOfFields learns the time of an entry's shard. The commit sends an op with the time at which it
// ran here, so the TTL of a field cannot start at the commit, and must not count by the router's clock.
func (tx *Tx) readTimeOfFields(e *entry) error {
	if tx.trial.active || tx.clock.shardMs(e.hash) != 0 {
		return nil
	}
	nowMs := tx.reads[string(e.key)].GetNowMs()
	if nowMs == 0 { // the key was guessed or overwritten
		return tx.askForTime(e)
	}
	tx.clock.set(e.hash, nowMs)
	return nil
}

// checkFieldExpiry returns a conflict if the attempt may have seen a field alive, and another key after that
// field had expired. The commit would not notice, because it ignores expired fields (C29). Otherwise all reads
// that the commit confirms held together at the time of the last one.
//
// The next attempt keeps the other reads, and so reads the hashes last. It thus succeeds even on a hash
// whose fields expire all the time.
func (tx *Tx) checkFieldExpiry() error {
	var first entry // the hash whose field expires first
	var expiryMs uint64
	for key, r := range tx.reads {
		if ms := firstFieldExpiry(r.GetResponse); ms != 0 && (expiryMs == 0 || ms < expiryMs) && tx.compares(key) {
			first, expiryMs = tx.entries[key], ms
		}
	}
	if expiryMs == 0 || tx.lastReadMs(&first) < expiryMs {
		return nil
	}
	c := &conflict{hash: first.hash, kept: map[string]*kvpb.GetResponse{}}
	for key, r := range tx.reads {
		if !tx.wide && tx.compares(key) && !r.guessed && firstFieldExpiry(r.GetResponse) == 0 {
			c.kept[key] = r.GetResponse
		}
	}
	return c
}

func firstFieldExpiry(r *kvpb.GetResponse) uint64 {
	if r.GetType() != kvpb.ValueType_VALUE_TYPE_HASH {
		return 0
	}
	return collection.FirstFieldExpiry(r.Value)
}

// compares reports whether a job has used the read of a key.
func (tx *Tx) compares(key string) bool {
	e, used := tx.entries[key]
	return used && !e.blind
}

// lastReadMs returns the latest time that a read of the attempt may show. Pages and guesses have no time,
// so their bound is derived from the time at which the given entry was read.
func (tx *Tx) lastReadMs(e *entry) (lastMs uint64) {
	readMs := cmp.Or(tx.reads[string(e.key)].GetNowMs(), tx.clock.nowMs(e.hash))
	boundAt := func(t time.Time) uint64 { return readMs + uint64(t.UnixMilli()) + 1 - tx.clock.routerMs }
	nowMs := boundAt(time.Now())
	if tx.pages.used {
		lastMs = nowMs
	}
	for key, r := range tx.reads {
		switch {
		case r.kept, !tx.compares(key):
		case r.guessed && !r.Found: // the key may exist, and expire just before the commit
			lastMs = max(lastMs, boundAt(tx.deadline))
		case r.guessed:
			lastMs = max(lastMs, nowMs)
		default:
			lastMs = max(lastMs, r.GetNowMs())
		}
	}
	return lastMs
}
