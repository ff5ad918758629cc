package effect

import (
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/internal/grace"
	"github.com/miruvor/miruvor/shard/keys"
)

// reapLease removes or extends a key that is a lease (E12). An extension keeps the version, because the owner's next
// renewal may depend on it.
func (e *Evaluator) reapLease(c *command.Command, stored *keys.Record) (Outcome, error) {
	now := e.Store.Now()
	if now < stored.Expiry || stored.Version != c.Condition.Version {
		return Outcome{}, nil
	}
	next, afterMs := *stored, uint64(grace.MinMs)
	if e.IsReadOnly == nil || !e.IsReadOnly() {
		afterMs = grace.Lease{LateMs: now - stored.Expiry, LeftMs: c.Expiry.Ms, Extensions: stored.Extensions}.ExtensionMs()
		next.Extensions++
	}
	if afterMs == 0 {
		_, err := e.Store.Write(Change{Key: c.Key, Deleted: true, Replaced: stored, Kind: c.Kind})
		return Outcome{Applied: true}, err
	}
	next.Expiry, next.TTL = now+afterMs, afterMs
	e.countCopy(len(next.Value))
	_, err := e.Store.Write(Change{Key: c.Key, Record: next, Replaced: stored, Kind: c.Kind, KeepsVersion: true})
	return Outcome{Applied: true, Existed: true}, err
}
