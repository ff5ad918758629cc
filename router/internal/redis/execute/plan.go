package execute

import (
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/shard/command"
)

// The choices in this file come before a command is planned, because they decide the form of its Command.

// CanBeAtomic reports whether a command such as MSET goes into Command.Atomic. Otherwise each of its
// keys is a Command of its own. fits says whether the router's memory could hold all its requests, and
// oneShard whether it works in a namespace of one shard.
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

// ExecForm is what the queued commands of an EXEC become.
type ExecForm uint8

const (
	// TxnPerHash is one Txn for each hash. There are several only with Config.SplitMulti.
	TxnPerHash ExecForm = iota
	// TxnOverAnyKeys is one Txn with Command.AnyKeys.
	TxnOverAnyKeys
	// Function is a Command.Function. Unlike a Txn it can conflict, and then runs again.
	Function
)

// Exec describes the queued commands of an EXEC.
type Exec struct {
	// Keys include the watched ones.
	Keys    [][]byte
	Watches bool
	// NeedsFunction says that a Txn cannot hold one of the commands, such as a script.
	NeedsFunction bool
	// MayBeCut says that a store could refuse one command for a limit, while another takes effect (X31).
	MayBeCut bool
}

// FormOfExec chooses the cheapest form that keeps the guarantees of an EXEC.
func (e *Executor) FormOfExec(x Exec) ExecForm {
	switch _, oneHash := optimistic.HashOf(x.Keys); {
	case x.NeedsFunction, oneHash && len(x.Keys) > command.MaxBatch: // a function writes each key once
		return Function
	case !oneHash && e.config.SplitMulti && !x.Watches:
		return TxnPerHash
	case x.MayBeCut:
		return Function
	case oneHash:
		return TxnPerHash
	}
	return TxnOverAnyKeys
}
