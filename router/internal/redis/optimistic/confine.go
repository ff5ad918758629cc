package optimistic

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// Below level.Transactions, or with a store of an older release, a commit can hold only a few keys
// of one hash (X13). A router learns that from a refusal, which has no effect. Its rounds are then
// confined: each takes jobs of one hash, and a job that leaves it fails with CROSS_SHARD.

// Confine records that a shard takes no transactions over any keys.
func (r *Runner) Confine() { r.confinedUntil.Store(new(time.Now().Add(confineTime))) }

// Confined reports whether Confine was called recently.
func (r *Runner) Confined() bool {
	until := r.confinedUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// postponeOtherHashes keeps the first job, and those after it that declare the same single hash.
func (r *round) postponeOtherHashes() {
	first, n := r.jobs[0], 1
	for first.oneHash && n < len(r.jobs) && r.jobs[n].oneHash && r.jobs[n].hashes[0] == first.hashes[0] {
		n++
	}
	r.postponed = slices.Concat(r.jobs[n:], r.postponed)
	r.jobs = r.jobs[:n]
}

// checkConfined refuses a key outside the job's hash. If the job declares several, the first key
// that it uses decides.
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
