package optimistic

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/scheduler"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
)

// This file charges each user's quota for the work that the user's jobs cause in the stores. That work would
// otherwise go uncharged: a round may serve several users, and sends its requests under the router's identity. Work
// is in the units of package work.
//
//   - A read costs what the store reports. The first job that requests the read pays, even if that job fails.
//   - A commit costs the size of the job's writes plus the work of its ops. The round knows that work, because it has
//     already run the ops.
//
// The work of some ops, such as LREM, grows with the collection. A job is called costly if the work of such ops
// reaches costlyWork. A costly job commits alone, so that only its own user waits for the commit's turn (R100).

// costlyWork takes a store about 15 ms.
const costlyWork = 1 << 20

// Payer is charged for the resources that a job uses. Its methods must not block.
type Payer interface {
	// Payer, embedded from package scheduler, is charged for the time that the job computes in the router.
	scheduler.Payer
	// ChargeWork charges for the job's work in the stores, which is measured in bytes processed (C11).
	ChargeWork(work int)
	// ChargeMore charges for bytes that the job's commit stores, although no request holds them.
	ChargeMore(requests, bytes int)
}

// commitCost estimates the work that the stores will do to commit one job's writes. Work is measured in bytes
// processed (C11).
type commitCost struct {
	// work estimates how many bytes the stores will process for all of the job's writes.
	work int
	// openEnded is the part of commitCost.work that comes from ops whose cost grows with the size of the collection,
	// such as LREM.
	openEnded int
	// createdBytes counts the zeros with which commands such as SETRANGE pad strings.
	createdBytes int
}

// add adds one command's work to the cost of the commit. "work" is the number of bytes that the stores will process
// for the command's ops. A command that has changed no collection (noOps) adds nothing, because it puts no ops into
// the commit.
func (c *commitCost) add(work int, ops changedBy) {
	if ops != noOps {
		c.work += work
	}
	if ops == openEndedOps {
		c.openEnded += work
	}
}

// costly reports whether the job's ops are so expensive for the stores that the job must commit alone.
func (c commitCost) costly() bool { return c.openEnded >= costlyWork }

// changedBy says whether a command has changed a collection, and if so, whether the cost of the change can grow with
// the collection's size.
type changedBy uint8

const (
	// noOps means that the command has changed no collection.
	noOps changedBy = iota
	// boundedOps means that the cost of each op is limited by its arguments, however large the collection is.
	boundedOps
	// openEndedOps means that the work of an op may grow with the size of its collection.
	openEndedOps
)

// "with" returns the new value of c after the command has run one more op. The value becomes openEndedOps for an op
// such as LREM, whose cost grows with the collection, and then stays so. Until then it is boundedOps.
func (c changedBy) with(op []byte) changedBy {
	if collection.IsOpenEnded(op) {
		return openEndedOps
	}
	return max(c, boundedOps)
}

// OpWork estimates how many bytes the stores will process to commit the current job's ops (C11).
func (tx *Tx) OpWork() int { return tx.commitCost.work }

// chargeRead charges the cost of one read to the quota of the job's user. The cost is computed from the read's
// response.
func (j *Job) chargeRead(response *kvpb.Response) {
	if j.Payer != nil {
		j.chargeWork(readWork + int(response.Work))
	}
}

// chargeCommit charges each job's user for the work that the job's writes cause in the stores. It is called after a
// commit that has succeeded or has an unknown outcome.
func (r *round) chargeCommit() {
	for _, j := range r.jobs {
		if j.Payer != nil {
			j.chargeWork(j.commitCost.work)
			j.Payer.ChargeMore(0, j.commitCost.createdBytes)
		}
	}
}

// chargeWork charges the job's user for bytes that the stores have processed. It charges only whole multiples of the
// constant chargedWork, and keeps the remainder for the next call, so that many small reads add up.
func (j *Job) chargeWork(work int) {
	j.unchargedWork += work
	if due := j.unchargedWork - j.unchargedWork%chargedWork; due > 0 {
		j.Payer.ChargeWork(due)
		j.unchargedWork -= due
	}
}

// commitOptions returns the options for the round's commit. It counts towards the share of the first job's user.
func (r *round) commitOptions(tx *Tx) transact.Options {
	o := tx.options()
	if len(r.jobs) > 0 {
		o.User = r.jobs[0].User
	}
	return o
}
