package effect

import (
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// Etcds changes the records of a shard's etcds. That needs walks over ranges and the shard's number of recoveries, which
// only a state machine has.
type Etcds interface {
	// Apply runs an Etcd command.
	Apply(head, encoded []byte) (Outcome, error)
	// Reap runs the Reap of a record under an etcd's prefix. It reports false, and does nothing, if that is no timer.
	Reap(key []byte, version, graceMs uint64) (out Outcome, isTimer bool, err error)
	// Owns reports whether a key under an etcd's prefix has a head. Otherwise its namespace is no etcd.
	Owns(key []byte) (bool, error)
}

func (e *Evaluator) belongsToEtcd(key []byte) bool {
	_, _, ok := keyspace.CutEtcd(key)
	return ok && e.Etcds != nil && e.Store.Level() >= past.Etcd
}

// etcd runs an Etcd command, or the removal of one of an etcd's records.
func (e *Evaluator) etcd(c *command.Command) (Outcome, error) {
	switch {
	case e.Etcds == nil:
		return Outcome{Refusal: Unsupported}, nil
	case c.Kind == command.Etcd:
		return e.Etcds.Apply(c.Key, c.Value)
	case c.Kind == command.Evict:
		if owned, err := e.Etcds.Owns(c.Key); owned || err != nil {
			return Outcome{}, err // The records refer to each other, so none may go alone.
		}
		return e.evict(c)
	}
	if out, isTimer, err := e.Etcds.Reap(c.Key, c.Condition.Version, c.Expiry.Ms); isTimer || err != nil {
		return out, err
	}
	return e.reap(c)
}
