package optimistic

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

// mayBeGuessed reports false for a hash with fields that expire. Only a read has those reaped, and the
// commit of a job does not (C29), so its version could hold although a field had expired before the job began.
func mayBeGuessed(r *kvpb.GetResponse) bool {
	return r.Type != kvpb.ValueType_VALUE_TYPE_HASH || collection.FirstFieldExpiry(r.Value) == 0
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
