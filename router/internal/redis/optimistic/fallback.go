package optimistic

import (
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// A shard may lack a feature that a commit needs, because the cluster's feature level is too low or a store runs an
// older release. The router finds out when the shard refuses a commit. It then avoids the feature for confineTime:
//
//   - Below level.Transactions, a commit can hold only a few keys, which must share one partition hash (X13). Each
//     round then takes only jobs with the same hash, and is called confined. A job that uses a key with another hash
//     fails with CROSS_SHARD.
//   - If a shard cannot rename a collection, jobs copy its elements instead.

// Confine temporarily restricts each new round to keys with one partition hash. The restriction lasts for
// confineTime. Call it when a shard's feature level has proved too low for a transaction over several hashes.
func (r *Runner) Confine() { r.confinedUntil.Store(new(time.Now().Add(confineTime))) }

// Confined reports whether each new round is restricted to one partition hash. The restriction begins when a shard
// refuses a transaction over several hashes, and lasts for confineTime.
func (r *Runner) Confined() bool {
	until := r.confinedUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// postponeOtherHashes restricts the round to the partition hash of its first job. It looks for the next job that
// declares a key with a different hash. That job and all later jobs move to the next round. If the first job declares
// several hashes, it runs alone.
func (r *round) postponeOtherHashes() {
	first, n := r.jobs[0], 1
	for first.oneHash && n < len(r.jobs) && r.jobs[n].oneHash && r.jobs[n].hashes[0] == first.hashes[0] {
		n++
	}
	r.postponed = slices.Concat(r.jobs[n:], r.postponed)
	r.jobs = r.jobs[:n]
}

// checkConfined returns an error if the key has another partition hash than the job's first key (tx.first). It is
// called only while the cluster's feature level is too low for jobs with several hashes. If tx.first is not set yet,
// this key becomes the first.
func (tx *Tx) checkConfined(key []byte, hash partition.Hash) error {
	if tx.first == nil {
		tx.first = key
	}
	if hash == partition.Of(tx.first) {
		return nil
	}
	return kvpb.Error(redislimit.Level.Mark(kvpb.Detail(kvpb.Reason_REASON_CROSS_SHARD,
		"the keys %.64q and %.64q cannot be in one transaction; nothing was written: give them one {tag}, or raise the cluster's feature level",
		tx.first, key)))
}

// CanRename reports whether a job may use the op collection.Rename. It returns false for a while after a shard has
// refused that op as unsupported.
func (tx *Tx) CanRename() bool {
	if tx.runner == nil {
		return false
	}
	until := tx.runner.noRenamesUntil.Load()
	return until == nil || time.Now().After(*until)
}

// fallBackToCopy checks whether err says that a shard does not support renaming collections. If so, it returns a
// conflict, which makes the jobs run again and copy the collections instead. Otherwise it returns err.
//
// This can happen even at the newest feature level, because a raised level takes some time to reach each shard.
func (r *Runner) fallBackToCopy(c commit, err error) error {
	refused, ok := errors.AsType[opsRefused](err)
	if !ok || !c.renames || refused == errRolledBack || kvpb.DetailOf(refused.cause).GetReason() != kvpb.Reason_REASON_UNIMPLEMENTED {
		return err
	}
	r.noRenamesUntil.Store(new(time.Now().Add(confineTime)))
	return &conflict{hash: c.hash}
}
