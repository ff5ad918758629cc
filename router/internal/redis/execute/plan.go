package execute

import (
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/shard/command"
)

// A connection calls the functions in this file before it plans a command. Their results decide which kind of Command
// the connection builds.

// CanBeAtomic reports whether the requests of a command with several keys, such as MSET, belong in Command.Atomic.
// Otherwise each key must be a Command of its own. The argument fits says whether the router's memory can hold all
// the requests. The argument oneShard says whether the command works in a one-shard namespace.
func (e *Executor) CanBeAtomic(keys int, fits, oneShard bool) bool {
	maxKeys := optimistic.MaxKeys
	if oneShard {
		maxKeys = optimistic.MaxWideKeys
	}
	switch {
	case keys < 2, e.config.PerKey, e.config.Runner.Confined():
		return false
	case keys > maxKeys, !fits:
		e.Oversized.Add(1)
		return false
	}
	return true
}

// ExecForm is the form in which the queued commands of an EXEC run.
type ExecForm uint8

const (
	// TxnPerHash runs one Txn for each partition hash. Unless Config.SplitMulti is set, this form is chosen only if
	// all keys have the same hash.
	TxnPerHash ExecForm = iota
	// TxnOverAnyKeys runs one Txn whose keys may lie in several shards (Command.AnyKeys).
	TxnOverAnyKeys
	// Function runs the commands as a job (Command.Function). Unlike a Txn, a job can conflict and then runs again.
	Function
)

// Exec describes the queued commands of an EXEC.
type Exec struct {
	// Keys holds the keys of all commands, and the watched keys.
	Keys [][]byte
	// Watches is true if the connection watches any key.
	Watches bool
	// NeedsFunction is true if one of the commands, such as a script, cannot be part of a Txn.
	NeedsFunction bool
	// MayPartlyFail is true if, in a Txn, a store could refuse one command for a limit while another takes effect
	// (X31).
	MayPartlyFail bool
}

// FormOfExec chooses the cheapest form that keeps the guarantees of an EXEC.
func (e *Executor) FormOfExec(x Exec) ExecForm {
	switch _, oneHash := optimistic.HashOf(x.Keys); {
	// A job can hold more commands than a Txn of one hash, because a job writes each key only once.
	case x.NeedsFunction, oneHash && len(x.Keys) > command.MaxBatch:
		return Function
	case !oneHash && e.config.SplitMulti && !x.Watches:
		return TxnPerHash
	case x.MayPartlyFail:
		return Function
	case oneHash:
		return TxnPerHash
	}
	return TxnOverAnyKeys
}
