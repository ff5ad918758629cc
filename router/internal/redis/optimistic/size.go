package optimistic

import (
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

// size measures data in a Tx, without the fixed overhead per key. entry.size returns the size for one key, and the Tx
// keeps the total for all keys.
type size struct {
	// commitBytes is the size of the keys, values and ops in the commit.
	commitBytes int
	// The field "writes" counts the writes that the commit needs beyond one per key. A changed collection needs such
	// extra writes, because each op is a separate write.
	writes int
	// headBytes is the total size of the heads of changed collections, and of patched strings. They take memory in the
	// router, but add nothing to the commit, which sends the ops instead of their results.
	headBytes int
	// acceptedKeys is the number of changed keys, summed over the jobs that have already succeeded in this attempt. A
	// key that two jobs have changed counts twice.
	acceptedKeys int
}

// replacing returns the total size after a key's state changes from "old" to e.
func (s size) replacing(old, e *entry) size {
	before, after := old.size(), e.size()
	s.commitBytes += after.commitBytes - before.commitBytes
	s.writes += after.writes - before.writes
	s.headBytes += after.headBytes - before.headBytes
	return s
}

// memory returns how many bytes to reserve in the memory budget for the data that s describes.
func (s size) memory() int { return s.commitBytes + (s.writes+s.acceptedKeys)*opOverhead + s.headBytes }

func (e *entry) size() size {
	s := size{commitBytes: 2 * len(e.key)}
	if e.written && (e.typ != collection.String || len(e.ops) > 0) {
		s.headBytes = len(e.value)
	}
	switch {
	// A changed collection needs up to len(e.ops)+2 writes: a delete, the ops, and a new expiry. One write per key is
	// counted elsewhere, so count len(e.ops)+1 here.
	case len(e.ops) > 0:
		s.commitBytes += len(e.key) + e.opBytes
		s.writes = len(e.ops) + 1
	case e.newValue:
		s.commitBytes += len(e.value)
	}
	return s
}

// limit holds the maximum numbers of keys and operations in a round's commit.
type limit struct {
	// keys is the maximum number of keys for all jobs of the commit together.
	keys int
	// ops is the maximum number of version checks and writes in the commit. Each key counts twice: as one check and
	// one write. It counts once more for each earlier job of the round that has written it, because the commit lists
	// each job's writes separately.
	ops int
}

// limitAfter returns the size up to which the next job may grow the commit. The argument is the number of jobs that
// the commit already includes.
func limitAfter(jobs int) limit {
	if jobs > 0 {
		return sharedTx
	}
	return largeTx
}

// check returns an error if a Tx with the given number of keys and the given size would exceed a limit. The error
// names the limit.
func (tx *Tx) check(keys int, s size) error {
	if tx.wide {
		return tx.checkWide(keys, s)
	}
	writes := s.writes + s.acceptedKeys
	switch maxBytes := min(MaxCommitBytes, command.MaxBatchBytes-(keys+writes)*framingBytes); {
	case keys > tx.limit.keys, 2*keys+s.acceptedKeys > tx.limit.ops:
		return tx.TooManyKeys(tx.limit.keys)
	case 2*keys+writes > command.MaxTxnOps:
		return tooLarge{tx.exceeds(redislimit.Commit, "changes collections more than %d times; nothing was written: split it", command.MaxTxnOps-2*keys)}
	case s.commitBytes > maxBytes:
		return tx.tooManyBytes(maxBytes)
	}
	return nil
}

// TooManyKeys returns the error for a job that would use more keys than the given limit.
func (tx *Tx) TooManyKeys(limit int) error {
	return tooLarge{tx.exceeds(redislimit.Commit, "uses more than %d keys; nothing was written: use fewer at once", limit)}
}

func (tx *Tx) tooManyBytes(limit int) error {
	return tooLarge{tx.exceeds(redislimit.Commit, "writes more than %d bytes; nothing was written: write less at once, or give all keys one {tag}", limit)}
}

func (tx *Tx) tooManyOps() error {
	return tooLarge{tx.exceeds(redislimit.Commit, "has more than %d keys and changes of collections; nothing was written: split it", command.MaxWideOps)}
}

var errNoMemory = busy("this router's memory limit for commands and replies is reached; nothing was written: try again")

// NoMemory returns the error for a job that has failed to reserve memory. The argument is the number of bytes that
// the job asked for. The error advises a retry, unless the job alone would exceed the whole memory budget.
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
	return neverFits{tx.exceeds(redislimit.Memory, "needs more than the %d bytes of memory that this router has for commands; nothing was written: "+
		"use less data at once, or raise --redis-max-held-bytes or --memory", all.Max)}
}

// exceeds returns a TOO_LARGE error whose message begins with the name of the current job's command.
func (tx *Tx) exceeds(limit redislimit.Limit, format string, most any) error {
	subject := "the transaction"
	if tx.job != nil && tx.job.Name != "" {
		subject = "'" + tx.job.Name + "'"
	}
	return kvpb.Error(limit.Detail("%s %s", subject, fmt.Sprintf(format, most)))
}

// tooLarge is the error of a job that exceeds a limit on keys, ops or bytes. The earlier jobs of its round count toward
// that limit.
type tooLarge struct{ error }

func (e tooLarge) Unwrap() error { return e.error }

// neverFits is the error of a job whose Tx would need more than the whole memory budget. Waiting for free memory
// cannot help. Running the job alone may help, because the Tx also holds the reads of the round's other jobs.
type neverFits struct{ error }

func (e neverFits) Unwrap() error { return e.error }

// exceedsCapacity reports whether a job has failed for a size limit or for lack of memory. Such a job may succeed in
// a smaller round.
func exceedsCapacity(err error) bool {
	return errors.As(err, new(tooLarge)) || errors.As(err, new(neverFits)) || errors.Is(err, errNoMemory)
}
