package optimistic

import (
	"context"
	"errors"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// A job reads its keys at different moments, so it can see a state that never existed. The commit detects that, but the
// job may fail or loop forever on such a state, and never reach the commit. So the reads are also validated before a
// job's error is reported, and periodically during a long run. The same validation covers unconfirmed and speculative
// reads, of which even a single one may be stale (X23, X29).

// conflict is the error of an attempt that had no effect and must be repeated, usually because one of its reads is
// stale. It may carry records that the next attempt need not read.
type conflict struct {
	// hash is the hash of the key that has changed or was locked.
	hash partition.Hash
	// confine is true if no key has changed, but the next attempt must be confined to one hash.
	confine bool
	// reads are the gets that the failed commit has executed instead of its writes.
	reads []*kvpb.TxnOp
	// answers holds the result of each get in the field reads, in the same order.
	answers []*kvpb.TxnAnswer
	// reused holds records of this attempt that the next attempt uses without reading them again. checkFieldExpiry
	// sets it.
	reused map[string]*kvpb.GetResponse
}

func (*conflict) Error() string { return "a key has changed since it was read" }

func isConflict(err error) bool {
	_, ok := errors.AsType[*conflict](err)
	return ok
}

// validateFailure checks whether the error of the current job may stem from stale or inconsistent reads. It returns a
// conflict if so, and otherwise the job's error. If the check itself fails, the result is the error of the check.
func (tx *Tx) validateFailure(failure error) error {
	if isConflict(failure) || errors.Is(failure, errLate) || tx.readFailed || tx.needsNoComparison() {
		return failure
	}
	// Skip the validation if a job with very many keys has hit a size limit. That error reveals no data, and each
	// further attempt would take seconds.
	if tx.wide && exceedsCapacity(failure) {
		return failure
	}
	if err := tx.checkFieldExpiry(); err != nil {
		return err
	}
	if _, err := tx.runner.send(tx.comparison(), tx.options()); err != nil {
		return asRefusal(err)
	}
	return failure
}

// validateDuring watches a long run from another goroutine until ctx ends. It cancels the run with a conflict if a
// read turns out to be stale, and with errLate when the attempt's time is over.
//
// A run with stale reads is not canceled if it has read keys that its round's claim lacks. The run cannot commit, but
// finishing it reveals all keys that the next attempt must claim. Otherwise each attempt would get only a few keys
// further than the previous attempt.
func (tx *Tx) validateDuring(ctx context.Context, cancel context.CancelCauseFunc) {
	for stale := false; ; {
		if tx.runIsLate(ctx) {
			cancel(errLate)
		}
		if !stale {
			err := tx.validateNewReads(ctx)
			stale = isConflict(err)
			if stale && !tx.runExceedsClaim(ctx) {
				cancel(err)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(validateEvery):
		}
	}
}

// runIsLate reports whether the run with the given context is out of time. It returns false once that context has
// ended, because the Tx then belongs to another run.
func (tx *Tx) runIsLate(ctx context.Context) bool {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	return ctx.Err() == nil && tx.late()
}

// runExceedsClaim reports whether the round has claimed keys, and the current run has read a key outside that claim.
func (tx *Tx) runExceedsClaim(ctx context.Context) bool {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	return ctx.Err() == nil && tx.claimed != nil && len(tx.readsOutside(tx.claimed)) > 0
}

// validateNewReads compares the attempt's reads with the shards, unless they are known to be consistent. It runs
// concurrently with the job, and does not hold tx.mu while it waits for the response.
func (tx *Tx) validateNewReads(ctx context.Context) error {
	tx.mu.Lock()
	// Skip a wide job (one with very many keys). Each comparison of its key ranges would occupy the goroutine that
	// applies log entries in a store.
	if ctx.Err() != nil || tx.wide || tx.consistent() && (!tx.newlyClaimed || tx.compared == 0) {
		tx.mu.Unlock()
		return nil
	}
	comparison, keys := tx.comparison(), tx.compared
	options := tx.options()
	tx.mu.Unlock()

	_, err := tx.runner.send(comparison, options)

	tx.mu.Lock()
	defer tx.mu.Unlock()
	if err == nil && ctx.Err() == nil {
		tx.validated = keys
	}
	return err
}

// needsNoComparison reports whether the reads of a finished run are known to be valid without asking a shard. It is
// stricter than tx.consistent, which sees only tx.entries. That is not enough for a job with very many keys
// (wide.go), which keeps no entry for a key that a scan has shown to be absent.
func (tx *Tx) needsNoComparison() bool { return tx.consistent() && (!tx.wide || !tx.pages.used) }

// consistent reports whether the attempt's reads are known to have been valid together, at a moment after all jobs of
// the round were submitted. That is so in three cases: the reads have been validated; there is only one read, from a
// leader that confirmed its leadership; or one failed commit has returned all records.
func (tx *Tx) consistent() bool {
	if tx.compared <= tx.validated || tx.compared == 1 && !tx.unconfirmed && !tx.speculative {
		return true
	}
	for key, e := range tx.entries {
		if !e.blind && !tx.reads[key].snapshot {
			return false
		}
	}
	return true
}
