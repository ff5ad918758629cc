package command

import (
	"errors"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// ErrNestedEtcd refuses an Etcd command in a batch or a transaction. Those lock and check only the keys that they name,
// and the command changes many more.
var ErrNestedEtcd = errors.New("the command of an etcd cannot be part of a batch or a transaction")

// checkEtcd leaves Command.Value to the state machine, which refuses a malformed one in the outcome.
func (c *Command) checkEtcd() error {
	if c.ReturnPrevious || c.Condition.Guard != Unguarded {
		return errors.New("the command of an etcd takes no condition, and returns no record")
	}
	if _, _, ok := keyspace.CutEtcd(c.Key); !ok {
		return errors.New("the command of an etcd needs the key of its head")
	}
	return CheckKey(c.Key)
}

// validateNested is Validate for a write in a batch or a transaction.
func (c *Command) validateNested() error {
	if c.Kind == Etcd {
		return ErrNestedEtcd
	}
	return c.Validate()
}
