package optimistic

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
)

// A round sends its requests as the router, because its jobs may belong to several users. So it charges
// each job itself for what the stores do for it (docs/operations/security.md):
//
//   - A read counts its bytes and the work that the store reports. The job that asks for it first pays,
//     whatever comes of its run.
//   - A commit counts the bytes of the job's writes and the work of its ops. The round has run those with
//     the store's own code, so it knows their work beforehand.
//
// It therefore also knows which job is costly. Such a job commits alone, and its commit waits like the
// costly write of a client.

// Payer is charged for a job. Its methods must not block.
type Payer interface {
	// ChargeTime gets the time for which Run has computed, as it passes.
	ChargeTime(time.Duration)
	// ChargeWork gets the work (C11) of the stores.
	ChargeWork(work int)
}

// commitCost is what the writes of one run will take in the stores.
type commitCost struct {
	work int
	// openEnded is the part of it that grows with the size of collections.
	openEnded int
}

// add counts a command that has changed a collection. ops says how it has.
func (c *commitCost) add(work int, ops changedBy) {
	if ops != noOps {
		c.work += work
	}
	if ops == openEndedOps {
		c.openEnded += work
	}
}

func (c commitCost) costly() bool { return c.openEnded >= transact.CostlyWork }

// changedBy says with which ops a command has changed collections.
type changedBy uint8

const (
	noOps changedBy = iota
	boundedOps
	openEndedOps
)

func (c changedBy) with(op []byte) changedBy {
	if collection.IsOpenEnded(op) {
		return openEndedOps
	}
	return max(c, boundedOps)
}

// chargeRead follows a read for the job.
func (j *Job) chargeRead(response *kvpb.Response) {
	if j.Payer != nil {
		j.chargeWork(readWork + response.SizeVT() + int(response.Work))
	}
}

// chargeCommit follows a commit that stores may have executed.
func (r *round) chargeCommit() {
	for _, j := range r.jobs {
		if j.Payer != nil {
			j.chargeWork(j.commitCost.work)
		}
	}
}

// chargeWork passes on whole multiples of chargedWork, so that many small reads add up.
func (j *Job) chargeWork(work int) {
	j.unchargedWork += work
	if due := j.unchargedWork - j.unchargedWork%chargedWork; due > 0 {
		j.Payer.ChargeWork(due)
		j.unchargedWork -= due
	}
}

// commitOptions name the user of a costly job, which is alone in its round.
func (r *round) commitOptions(tx *Tx) transact.Options {
	o := tx.options()
	if len(r.jobs) == 1 && r.jobs[0].commitCost.costly() {
		o.CostlyFor = r.jobs[0].User
	}
	return o
}
