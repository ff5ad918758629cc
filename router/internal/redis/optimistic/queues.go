package optimistic

import (
	"hash/maphash"

	"github.com/miruvor/miruvor/shard/partition"
)

// assignments chooses the queue of each job (X17). Runner.mu guards it.
//
// Two needs pull in opposite directions. Unrelated keys such as shop/{42} and bank/{42} share a hash, and one user's
// slow job must not delay the other user's. But the users of one hot key should share a queue, and thus commits, or
// their jobs would conflict all the time. So the rules are:
//
//  1. If the job's user has unfinished jobs that declare one of the job's hashes, the job joins their queue. That keeps
//     a pipeline in order and avoids conflicts. The queue is said to hold those hashes.
//  2. If those jobs wait in several queues, the job joins the oldest, which has the hottest keys. Its hashes move to
//     that queue.
//  3. Otherwise the job joins the queue of its first key, which all users share.
//
// Queues never merge. Two queues with common keys conflict as two routers would, until the younger one has drained.
type assignments struct {
	// seed is the seed for hashing a key to a queueID.
	seed maphash.Seed
	// byUser records the queue for each pair of a user and a hash that the user's unfinished jobs have declared.
	byUser map[userHash]assignment
	// created is the serial number of the latest queueRef.
	created uint64
}

// queueID identifies a queue. It is a hash of the first key of the job that started the queue.
type queueID uint64

// queueRef names a queue together with its age.
type queueRef struct {
	id queueID
	// serial is lower for an older queue. Zero means that no queue has been chosen.
	serial uint64
}

type userHash struct {
	user string
	hash partition.Hash
}

// assignment records the queue that one user's jobs on one hash join.
type assignment struct {
	queue queueRef
	// jobs counts the user's unfinished jobs that keep the hash assigned to a queue.
	jobs int
	// ordered counts the unfinished jobs that declare only this hash. Those jobs must keep their order, so the hash
	// cannot move to another queue while the count is above zero.
	ordered int
}

// add chooses the queue of a job, unless Job.After has determined the queue. It also records the job's hashes, so
// that the user's later jobs on those hashes find a queue to join.
func (all *assignments) add(j *Job) {
	if j.queue.serial == 0 {
		j.queue = all.choose(j)
	}
	for _, hash := range j.heldHashes() {
		id := userHash{j.User, hash}
		a := all.byUser[id]
		if a.jobs == 0 || a.ordered == 0 && j.queue.serial < a.queue.serial {
			a.queue = j.queue
		}
		a.jobs++
		if j.oneHash {
			a.ordered++
		}
		all.byUser[id] = a
	}
}

// choose returns the oldest queue to which one of the job's hashes is assigned for the job's user. If there is no
// such queue, it returns the queue of the job's first key.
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

// remove takes a finished job out of the assignments of its hashes. An assignment ends with its last job.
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

// heldHashes returns the hashes that the job keeps assigned to a queue until it is finished.
func (j *Job) heldHashes() []partition.Hash {
	if j.JoinsOnly {
		return nil
	}
	return j.hashes
}
