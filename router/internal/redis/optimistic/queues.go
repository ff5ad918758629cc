package optimistic

import (
	"hash/maphash"

	"github.com/miruvor/miruvor/shard/partition"
)

// assignments chooses the queue of each job (X17).
//
// Unrelated keys such as shop/{42} and bank/{42} share a hash, and one user's slow job must not
// delay the other's. But users of one hot key should share commits: with a queue each, 16 users
// reached a sixth of the throughput. So a job goes to the queue of its first key, unless its
// user has unfinished jobs that declare one of its hashes. Then it follows those, which keeps a
// pipeline in order and spares the jobs conflicts.
//
// If those jobs wait in several queues, it joins the oldest, which is the one with the hottest
// keys, and its hashes move there. Queues never merge: two that overlap conflict as two routers do,
// until the younger has drained.
type assignments struct {
	seed    maphash.Seed
	byUser  map[userHash]assignment
	created uint64 // queues so far
}

// queueID is a hash of the key with which the queue was started.
type queueID uint64

type queueRef struct {
	id     queueID
	serial uint64 // lower is older; never zero
}

type userHash struct {
	user string
	hash partition.Hash
}

type assignment struct {
	queue queueRef
	jobs  int // unfinished
	// ordered counts those that declare only this hash. They keep their order, so the queue stays.
	ordered int
}

// add chooses the queue of a job, unless it follows another job.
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

func (j *Job) heldHashes() []partition.Hash {
	if j.JoinsOnly {
		return nil
	}
	return j.hashes
}
