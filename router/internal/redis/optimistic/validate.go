package optimistic

import (
	"context"
	"errors"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// Keys are read at different moments, so a job can see a state that never existed. The commit
// detects that, but a job may fail or loop on such a state and never get there. The reads are
// therefore also validated before a job's error counts, and while a job runs for long. That also
// covers unconfirmed reads and guesses, of which even a single one may be outdated (X23, X29).

// conflict ends an attempt that had no effect and must be repeated, usually because its reads are
// outdated. It may hold the keys' new records.
type conflict struct {
	hash    partition.Hash // of the key that had changed or was locked
	confine bool           // nothing had changed, but the next attempt must be confined
	reads   []*kvpb.TxnOp
	answers []*kvpb.TxnAnswer
	kept    map[string]*kvpb.GetResponse // reads that the next attempt uses again; see checkFieldExpiry
}

func (*conflict) Error() string { return "a key has changed since it was read" }

func isConflict(err error) bool {
	_, ok := errors.AsType[*conflict](err)
	return ok
}

// validateFailure returns a job's error, or a conflict if inconsistent reads may have caused it.
func (tx *Tx) validateFailure(failure error) error {
	if isConflict(failure) || errors.Is(failure, errLate) || tx.readFailed || tx.needsNoComparison() {
		return failure
	}
	if tx.wide && lacksRoom(failure) { // a refusal shows no data, and further attempts would take seconds
		return failure
	}
	if err := tx.checkFieldExpiry(); err != nil {
		return err
	}
	if _, err := tx.runner.send(tx.comparison(), tx.options()); err != nil {
		return withoutEffect(err)
	}
	return failure
}

// validateDuring cancels a run with a conflict if its reads turn out to be outdated, and with errLate when
// its time is over. It ends with ctx.
func (tx *Tx) validateDuring(ctx context.Context, cancel context.CancelCauseFunc) {
	for {
		if tx.runIsLate(ctx) {
			cancel(errLate)
		}
		if err := tx.validateNewReads(ctx); isConflict(err) {
			cancel(err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(validateEvery):
		}
	}
}

// runIsLate runs beside the job. After ctx has ended, tx belongs to another run.
func (tx *Tx) runIsLate(ctx context.Context) bool {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	return ctx.Err() == nil && tx.late()
}

// validateNewReads runs beside the job too.
func (tx *Tx) validateNewReads(ctx context.Context) error {
	tx.mu.Lock()
	if ctx.Err() != nil || tx.wide || tx.consistent() { // ranges would occupy the appliers each time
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

// needsNoComparison is consistent for a job that has ended, and may have read keys without an entry.
func (tx *Tx) needsNoComparison() bool { return tx.consistent() && (!tx.wide || !tx.pages.used) }

// consistent reports whether the keys that were read are known to show one moment within the
// calls of the jobs.
func (tx *Tx) consistent() bool {
	if tx.compared <= tx.validated || tx.compared == 1 && !tx.unconfirmed && !tx.guessed {
		return true
	}
	for key, e := range tx.entries {
		if !e.blind && !tx.reads[key].snapshot {
			return false
		}
	}
	return true
}
