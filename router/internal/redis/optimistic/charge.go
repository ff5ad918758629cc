package optimistic

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/scheduler"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
)

// A round sends its requests under the router's identity, because its jobs may belong to several users. So the round
// itself charges each job for its work in the stores (docs/operations/quotas.md):
//
//   - A read costs its bytes and the work that the store reports. The job that first requests it pays, even if that job
//     fails.
//   - A commit costs the bytes of the job's writes and the work of its ops. The round has run those ops with the
//     store's own code, so it knows their work in advance.
//
// The round therefore also knows which jobs are costly. Such a job commits alone, and its commit is throttled like any
// other costly write of its user.

// Payer is charged for the resources that a job uses. Its methods must not block.
type Payer interface {
	// Payer is charged for the time that the job computes in the router.
	scheduler.Payer
	// ChargeWork is called with the work (C11) that the job causes in the stores.
	ChargeWork(work int)
}

// commitCost is the work (C11) that the writes of one run will cause in the stores.
type commitCost struct {
	// work is the total work.
	work int
	// openEnded is the work of those ops whose cost grows with the size of a collection.
	openEnded int
}

// add adds the work of one command to the cost. A command that has changed no collection adds nothing, because the
// commit does not send that command's ops to the stores.
func (c *commitCost) add(work int, ops changedBy) {
	if ops != noOps {
		c.work += work
	}
	if ops == openEndedOps {
		c.openEnded += work
	}
}

// costly reports whether the job must commit alone and be throttled.
func (c commitCost) costly() bool { return c.openEnded >= transact.CostlyWork }

// changedBy classifies the most expensive op with which a command has changed a collection.
type changedBy uint8

const (
	// noOps means that the command has changed no collection.
	noOps changedBy = iota
	// boundedOps means that the arguments of each op bound its work.
	boundedOps
	// openEndedOps means that the work of an op may grow with the size of its collection.
	openEndedOps
)

// with returns the classification of a command that has also run the given encoded op. The most expensive op decides.
func (c changedBy) with(op []byte) changedBy {
	if collection.IsOpenEnded(op) {
		return openEndedOps
	}
	return max(c, boundedOps)
}

// OpWork returns the work (C11) that the current job's ops will cause in the stores.
func (tx *Tx) OpWork() int { return tx.commitCost.work }

// chargeRead charges the job for a read that has returned the given response.
func (j *Job) chargeRead(response *kvpb.Response) {
	if j.Payer != nil {
		j.chargeWork(readWork + response.SizeVT() + int(response.Work))
	}
}

// chargeCommit charges each job for its part of a commit that the stores may have executed.
func (r *round) chargeCommit() {
	for _, j := range r.jobs {
		if j.Payer != nil {
			j.chargeWork(j.commitCost.work)
		}
	}
}

// chargeWork passes work to the job's Payer in whole multiples of chargedWork. It carries the remainder over, so that
// many small reads add up.
func (j *Job) chargeWork(work int) {
	j.unchargedWork += work
	if due := j.unchargedWork - j.unchargedWork%chargedWork; due > 0 {
		j.Payer.ChargeWork(due)
		j.unchargedWork -= due
	}
}

// commitOptions returns the options for the round's commit. A job with expensive ops commits alone. For such a job,
// the options name the user whose throttle on expensive writes applies.
func (r *round) commitOptions(tx *Tx) transact.Options {
	o := tx.options()
	if len(r.jobs) == 1 && r.jobs[0].commitCost.costly() {
		o.CostlyFor = r.jobs[0].User
	}
	return o
}
