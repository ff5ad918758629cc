package optimistic

import (
	"hash/maphash"

	"github.com/miruvor/miruvor/shard/partition"
)

// assignments chooses the queue of each job (X17). Runner.mu guards it.
//
// The choice has two goals. Unrelated jobs of different users must not delay each other, even if their keys have the
// same partition hash, as shop/{42} and bank/{42} do. But all jobs on one hot key should share a queue, or they would
// conflict all the time. So the rules are:
//
//  1. A new job joins a queue in which the same user has an unfinished job on one of its partition hashes. That
//     keeps a pipeline in order and avoids conflicts.
//  2. If there are several such queues, the job joins the oldest, which probably has the hottest keys. All the job's
//     hashes are then assigned to that queue, unless that could reorder jobs.
//  3. If there is no such queue, the job's first key determines the queue, regardless of the user.
//
// Queues never merge. If two queues use the same keys, their commits can conflict until the younger queue is empty.
type assignments struct {
	// seed is the seed for hashing a key to a queueID.
	seed maphash.Seed
	// byUser maps a user and a partition hash to a queue, so that the user's jobs on that hash run in the same queue.
	// An entry is removed when the last of those jobs has finished.
	byUser map[userHash]assignment
	// created counts the queues that have been started. Each new queue takes the count as its serial number, so an
	// older queue has a lower number.
	created uint64
}

// queueID identifies a queue. When a job starts a new queue, the ID is computed by hashing that job's first key.
type queueID uint64

// queueRef holds a queue's ID, and a serial number that tells which of two queues is older.
type queueRef struct {
	id queueID
	// serial is lower for an older queue. Zero means that no queue has been chosen.
	serial uint64
}

type userHash struct {
	user string
	hash partition.Hash
}

// assignment records which queue runs one user's jobs on one partition hash. Sharing a queue keeps those jobs in
// order, and keeps them from conflicting with each other.
type assignment struct {
	queue queueRef
	// jobs counts the user's unfinished jobs on this partition hash. The assignment is deleted when the count reaches
	// zero.
	jobs int
	// "ordered" counts the unfinished jobs that must stay in order, because they declare no partition hash but this
	// assignment's. While it is above zero, assignment.queue must not change. Otherwise a new job could join a
	// different queue and overtake them.
	ordered int
}

// add chooses a queue for the job, unless the job already has one because it must follow another job (Job.After). It
// also records the job's partition hashes, so that the user's later jobs on those hashes can join the same queue.
func (all *assignments) add(j *Job) {
	if j.queue.serial == 0 {
		j.queue = all.choose(j)
	}
	for _, hash := range j.heldHashes() {
		id := userHash{j.User, hash}
		a := all.byUser[id]
		if a.jobs == 0 || (a.ordered == 0 && j.queue.serial < a.queue.serial) {
			a.queue = j.queue
		}
		a.jobs++
		if j.oneHash {
			a.ordered++
		}
		all.byUser[id] = a
	}
}

// choose picks a queue for the job. To avoid conflicts, it looks for queues in which the same user has jobs on one of
// this job's partition hashes. It returns the oldest such queue. If there is none, it derives a queue ID from the
// job's first key.
func (all *assignments) choose(j *Job) (oldest queueRef) {
	for _, hash := range j.hashes {
		a := all.byUser[userHash{j.User, hash}]
		if a.jobs > 0 && (oldest.serial == 0 || a.queue.serial < oldest.serial) {
			oldest = a.queue
		}
	}
	if oldest.serial != 0 {
		return oldest
	}
	all.created++
	return queueRef{queueID(maphash.Bytes(all.seed, j.Keys[0])), all.created}
}

// remove stops counting a finished job. When a user's last job on a partition hash has finished, that hash is no
// longer tied to a queue.
func (all *assignments) remove(j *Job) {
	for _, hash := range j.heldHashes() {
		id := userHash{j.User, hash}
		a := all.byUser[id]
		a.jobs--
		if j.oneHash {
			a.ordered--
		}
		if a.jobs == 0 {
			delete(all.byUser, id)
			continue
		}
		all.byUser[id] = a
	}
}

// heldHashes returns the partition hashes that the job ties to its queue. Until the job has finished, the user's
// later jobs on these hashes join the same queue.
func (j *Job) heldHashes() []partition.Hash {
	if j.JoinsOnly {
		return nil
	}
	return j.hashes
}
