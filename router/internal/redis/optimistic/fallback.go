package optimistic

import (
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// A shard may lack a feature that a commit needs, because the cluster's feature level is too low or a store runs an
// older release. The router learns that from a refusal, which has no effect. It then does without the feature for
// confineTime:
//
//   - Below level.Transactions, a commit can hold only a few keys of one hash (X13). Rounds are then confined: each
//     takes jobs of one hash, and a job that uses another hash fails with CROSS_SHARD.
//   - If a shard cannot rename a collection, jobs copy its elements instead.

// Confine records that a shard has refused a transaction over several hashes because its feature level is too low.
// For the next confineTime, each new round is restricted to one hash.
func (r *Runner) Confine() { r.confinedUntil.Store(new(time.Now().Add(confineTime))) }

// Confined reports whether new rounds are restricted to one hash, because a shard has refused a transaction over
// several hashes within the last confineTime.
func (r *Runner) Confined() bool {
	until := r.confinedUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// postponeOtherHashes keeps the round's first job, and the jobs directly after it that declare the same single hash. It
// postpones all others.
func (r *round) postponeOtherHashes() {
	first, n := r.jobs[0], 1
	for first.oneHash && n < len(r.jobs) && r.jobs[n].oneHash && r.jobs[n].hashes[0] == first.hashes[0] {
		n++
	}
	r.postponed = slices.Concat(r.jobs[n:], r.postponed)
	r.jobs = r.jobs[:n]
}

// checkConfined refuses a key outside the current job's hash, while jobs are restricted to one hash. If the job
// declares several hashes, the first key that the job uses decides its hash.
func (tx *Tx) checkConfined(key []byte, hash partition.Hash) error {
	if tx.first == nil {
		tx.first = key
	}
	if hash == partition.Of(tx.first) {
		return nil
	}
	return kvpb.Errorf(kvpb.Reason_REASON_CROSS_SHARD,
		"the keys %.64q and %.64q cannot be in one transaction; nothing was written: give them one {tag}, or raise the cluster's feature level", tx.first, key)
}

// CanRename reports whether a job may use the op collection.Rename. A job may unless a shard has recently refused
// that op.
func (tx *Tx) CanRename() bool {
	if tx.runner == nil {
		return false
	}
	until := tx.runner.noRenamesUntil.Load()
	return until == nil || time.Now().After(*until)
}

// fallBackToCopy turns the refusal of a commit with renames into a conflict, and makes the next attempt copy the
// collections instead. It returns any other error unchanged. Such a refusal can occur at the newest feature level too,
// because a shard adopts a new level some time after its cluster.
func (r *Runner) fallBackToCopy(c commit, err error) error {
	refused, ok := errors.AsType[opsRefused](err)
	if !ok || !c.renames || refused == errRolledBack || kvpb.DetailOf(refused.cause).GetReason() != kvpb.Reason_REASON_UNIMPLEMENTED {
		return err
	}
	r.noRenamesUntil.Store(new(time.Now().Add(confineTime)))
	return &conflict{hash: c.hash}
}
