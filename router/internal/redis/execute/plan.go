package execute

import (
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/shard/command"
)

// The functions in this file decide whether a command such as MSET is atomic, and how an EXEC runs. A connection
// calls them before it builds the Command.

// IsAtomic reports whether a command such as MSET runs as one transaction. If so, the caller puts its requests in
// Command.Atomic. Otherwise the caller starts one Command for each key. The error refuses a command with more keys than
// a transaction holds.
func (e *Executor) IsAtomic(name string, keys int) (bool, error) {
	switch {
	case keys < 2, e.config.PerKey:
		return false, nil
	case keys > optimistic.MaxWideKeys:
		e.Oversized.Add(1)
		return false, redislimit.Request.Errorf("ERR '%s' has %d keys, and a command is atomic up to %d; nothing was done: "+
			"use fewer keys at once, or start the router with --redis-multi-key=per-key", name, keys, optimistic.MaxWideKeys)
	}
	return true, nil
}

// MaxTxnBytes is the size of requests that one Txn holds with their framing.
const MaxTxnBytes = command.MaxBatchBytes - 16*command.MaxBatch

// ExecForm says how the commands between MULTI and EXEC run: as one Txn per partition hash, as one Txn over any
// shards, or as a job.
type ExecForm uint8

const (
	// TxnPerHash groups the EXEC's commands by partition hash, and sends one Txn for each group. Several Txns are not
	// atomic together. So an EXEC with several hashes takes this form only if Config.SplitMulti allows it.
	TxnPerHash ExecForm = iota
	// TxnOverAnyKeys runs one Txn whose keys may lie in several shards (Command.AnyKeys).
	TxnOverAnyKeys
	// Function means that the commands of the EXEC run as a job. Unlike a Txn, a job can conflict with other writes,
	// and must then run again.
	Function
)

// Exec describes the queued commands of an EXEC.
type Exec struct {
	// Keys holds the keys of all commands, and the watched keys.
	Keys [][]byte
	// Bytes is the size of the requests of all commands.
	Bytes int
	// Watches is true if the connection watches any key.
	Watches bool
	// NeedsFunction is true if the EXEC must run as a job, because it has a command that a Txn cannot express, such
	// as a script.
	NeedsFunction bool
	// MayPartlyFail is true if a Txn could leave the EXEC half done: one command could exceed a limit and be refused,
	// while another takes effect (X31).
	MayPartlyFail bool
}

// FormOfExec decides whether an EXEC runs as one or more Txns or as a job. It picks the cheapest choice that keeps
// the guarantees of EXEC.
func (e *Executor) FormOfExec(x Exec) ExecForm {
	switch _, oneHash := optimistic.HashOf(x.Keys); {
	// Return Function, which runs the EXEC as a job, in two cases:
	//   - A command needs a job, as a script does.
	//   - The keys share one partition hash, but one Txn cannot hold the commands. A job can take more, because its
	//     commit merges all writes to the same key, and may travel in pieces.
	case x.NeedsFunction, oneHash && (len(x.Keys) > command.MaxBatch || x.Bytes > MaxTxnBytes):
		return Function
	case !oneHash && e.config.SplitMulti && !x.Watches:
		return TxnPerHash
	// A job may also take an EXEC over several hashes that no ordinary Txn holds.
	case x.MayPartlyFail, len(x.Keys) > command.MaxTxnOps, x.Bytes > command.MaxBatchBytes:
		return Function
	case oneHash:
		return TxnPerHash
	}
	return TxnOverAnyKeys
}
