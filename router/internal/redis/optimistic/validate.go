package optimistic

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// A job reads its keys at different moments, so it can see a state that never existed. The commit detects that, but
// the job may fail or loop forever on such a state, and never reach the commit. So the reads are also validated
// before a job's error is reported, and periodically during a long run.
//
// Even a single read needs this validation if it may have been stale from the start. That applies to a read from a
// leader that has not confirmed its leadership (X23), and to a speculative read (X29).

// conflict is the error of an attempt that had no effect and must be repeated, usually because one of its reads is
// stale. It may include the records of some keys, which saves the next attempt from reading those keys.
type conflict struct {
	// hash is the partition hash of the key that has changed or was locked.
	hash partition.Hash
	// "reads" lists the gets that the shard ran after the commit's version check had failed. Their results give the
	// next attempt fresh records.
	reads []*kvpb.TxnOp
	// answers holds the result of each get in conflict.reads, in the same order.
	answers []*kvpb.TxnAnswer
	// reused holds records that the next attempt takes over instead of reading them again. It is set only if the
	// conflict is due to an expiring hash field (checkFieldExpiry).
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
	// If a job with very many keys has hit a size limit, report that error without checking for stale reads. The
	// check could make the job run again, which would take seconds. Skipping it is safe, because this error shows no
	// data to the client.
	if (tx.wide || !tx.listed.isEmpty()) && exceedsCapacity(failure) {
		return failure
	}
	if err := tx.checkFieldExpiry(); err != nil {
		return err
	}
	if _, err := tx.runner.send(tx.validation(tx.listed), tx.options()); err != nil {
		return asRefusal(err)
	}
	return failure
}

// validateDuring watches a long-running job from another goroutine until ctx ends. It cancels the job with a conflict
// if one of the reads has become stale, and with errLate when the attempt's time is over.
//
// There is one exception. If the round holds a claim and the job has read keys outside that claim, the job continues
// despite stale reads. It cannot commit, but running to the end reveals all keys that the next attempt must claim.
// Otherwise each attempt would discover only a few more of those keys. A run from a snapshot goes on likewise.
func (tx *Tx) validateDuring(ctx context.Context, cancel context.CancelCauseFunc) {
	var found discovery
	var stale error
	for revealsClaim := false; ; {
		if tx.runIsLate(ctx) {
			cancel(errLate)
		}
		if stale == nil {
			if err := tx.validateNewReads(ctx); isConflict(err) {
				stale, revealsClaim = err, tx.runExceedsClaim(ctx)
			}
		}
		if discovers := tx.isDiscovering(ctx, &found); stale != nil && !revealsClaim && !discovers {
			cancel(stale)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(validateEvery):
		}
	}
}

// runIsLate reports whether the attempt is out of time, so that the running job must stop. ctx is the context of that
// job's run. The result is false if ctx has ended, because the Tx may then already be running another job.
func (tx *Tx) runIsLate(ctx context.Context) bool {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	return ctx.Err() == nil && tx.late()
}

// runExceedsClaim reports whether the round has claimed keys, and the current run has read a key outside that claim.
// It cannot tell for a wide job, whose pages tx.mu does not guard, and lets that run on.
func (tx *Tx) runExceedsClaim(ctx context.Context) bool {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if ctx.Err() != nil || tx.claimed.keys == nil {
		return false
	}
	isUnclaimed := func(r listedRange) bool { return !tx.claimed.hasRange(r.Range) }
	return tx.wide || slices.ContainsFunc(tx.listed.sorted, isUnclaimed) || len(tx.readsOutside(tx.claimed)) > 0
}

// validateNewReads asks the shards whether the keys that the attempt has read are still unchanged. It skips the
// request if the reads are already known to be consistent. It runs concurrently with the job, and releases tx.mu
// while it waits.
func (tx *Tx) validateNewReads(ctx context.Context) error {
	tx.mu.Lock()
	// Skip the validation if the job's run has ended, or if its reads are known to be valid. Also skip it for a job
	// with very many keys (tx.wide). Validating that job's key ranges would hold up the shard's other log entries.
	if ctx.Err() != nil || tx.wide || (tx.consistent() && (!tx.newlyClaimed || tx.compared == 0)) {
		tx.mu.Unlock()
		return nil
	}
	comparison, keys := tx.validation(listedRanges{}), tx.compared // Listings would lock their ranges in every shard.
	options := tx.options()
	stillReads := keys != tx.large.comparedAtCheck
	tx.large.comparedAtCheck = keys
	tx.mu.Unlock()
	// Pieces pass through the log, so they are sent only once the job has stopped reading, as in an endless loop.
	if comparison.storeBytes > 0 && stillReads {
		return nil
	}

	_, err := tx.runner.send(comparison, options)

	tx.mu.Lock()
	defer tx.mu.Unlock()
	if err == nil && ctx.Err() == nil {
		tx.validated = keys
	}
	return err
}

// needsNoComparison reports whether a finished job's reads are known to be valid, so that no shard has to check them.
//
// tx.consistent is not enough for a job with very many keys (tx.wide) that has used range scans. The Tx has no
// entries for the absent keys that such a job has read, so tx.consistent overlooks them. It overlooks listings too.
func (tx *Tx) needsNoComparison() bool {
	return tx.consistent() && (!tx.wide || !tx.pages.used) && tx.listed.isEmpty()
}

// consistent reports whether the attempt's reads are known to form a consistent snapshot. The snapshot must be newer
// than the submission of every job in the round. Any one of these conditions is enough:
//   - The shards have confirmed that all the keys are unchanged.
//   - Only one key was read, from a leader that confirmed its leadership, and without a freeze.
//   - All the records came in one response: the shard's rejection of the previous commit, or a snapshot.
func (tx *Tx) consistent() bool {
	if tx.compared <= tx.validated || (tx.compared == 1 && !tx.unconfirmed && !tx.speculative && tx.freezeID == 0) {
		return true
	}
	for key, e := range tx.entries {
		if !e.blind && !tx.reads[key].snapshot {
			return false
		}
	}
	return true
}
