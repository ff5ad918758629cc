package optimistic

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// limit bounds the size of a Tx.
type limit struct {
	keys int
	// ops bounds two for each key and one for each key that an earlier job has changed.
	ops int
}

// limitAfter returns the limit for the job that follows so many others in a round.
func (tx *Tx) limitAfter(jobs int) limit {
	switch {
	case tx.confined:
		return smallTx
	case jobs > 0:
		return sharedTx
	}
	return largeTx
}

// check returns an error that names the limit which a Tx of this size exceeds, or nil.
func (tx *Tx) check(keys int, s size) error {
	if tx.wide {
		return tx.checkWide(keys, s)
	}
	writes := s.writes + s.acceptedKeys
	switch maxBytes := min(MaxCommitBytes, command.MaxBatchBytes-(keys+writes)*framingBytes); {
	case keys > tx.limit.keys, 2*keys+s.acceptedKeys > tx.limit.ops:
		return tx.TooManyKeys(tx.limit.keys)
	case 2*keys+writes > command.MaxTxnOps:
		return tooLarge{tx.exceeds("changes collections more than %d times; nothing was written: split it", command.MaxTxnOps-2*keys)}
	case s.commitBytes > maxBytes:
		return tx.tooManyBytes(maxBytes)
	}
	return nil
}

// TooManyKeys returns the error for a job that would use more keys than a limit.
func (tx *Tx) TooManyKeys(limit int) error {
	return tooLarge{tx.exceeds("uses more than %d keys; nothing was written: use fewer at once", limit)}
}

func (tx *Tx) tooManyBytes(limit int) error {
	return tooLarge{tx.exceeds("writes more than %d bytes; nothing was written: write less at once", limit)}
}

var errNoMemory = busy("this router's memory limit for commands and replies is reached; nothing was written: try again")

// NoMemory returns the error for a job that has not got more bytes of the budget. It says whether trying
// again can help.
func (tx *Tx) NoMemory(more int) error {
	if tx.runner == nil {
		return errNoMemory
	}
	own, all := budget.Cost(tx.held)+more, tx.runner.config.Budget
	if tx.job != nil && tx.job.Held != nil {
		own += tx.job.Held()
	}
	if !all.Exceeds(own) {
		return errNoMemory
	}
	return neverFits{tx.exceeds("needs more than the %d bytes of memory that this router has for commands; nothing was written: "+
		"use less data at once, or raise --redis-max-held-bytes", all.Max)}
}

func (tx *Tx) exceeds(format string, limit any) error {
	subject := "the transaction"
	if tx.job != nil && tx.job.Name != "" {
		subject = "'" + tx.job.Name + "'"
	}
	return kvpb.Errorf(kvpb.Reason_REASON_TOO_LARGE, "%s %s", subject, fmt.Sprintf(format, limit))
}

// tooLarge is the error of a job that exceeds a limit together with the earlier jobs of its round.
type tooLarge struct{ error }

func (e tooLarge) Unwrap() error { return e.error }

// neverFits is the error of a job that needs the whole budget, together with what was read for any job of its round.
type neverFits struct{ error }

func (e neverFits) Unwrap() error { return e.error }

// lacksRoom reports whether a job may succeed with fewer others.
func lacksRoom(err error) bool {
	return errors.As(err, new(tooLarge)) || errors.As(err, new(neverFits)) || errors.Is(err, errNoMemory)
}
