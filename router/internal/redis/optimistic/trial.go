package optimistic

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// trial finds out in advance what the remaining jobs of a round are going to read, where predict.go
// cannot (C18).
//
// A script that derives a key, as a job queue does from the ID that it pops, costs a round trip for
// which its whole round waits. The next job is most likely a call of the same script. So after a
// job has waited, the round runs the others on trial. It takes each key that it lacks as absent,
// undoes everything, and then reads those keys at once. A wrong guess can hide further keys: the next
// job then waits too, and another trial follows.
//
// Nothing but reads comes of a trial. The run that counts never guesses.
//
// Without trials, a BullMQ job with a priority took 3.8 round trips for reads instead of 1.9, and a job
// of a flow 4.5 instead of 1.9. The cluster's CPU time per job rose by 42 % and 53 % (medians of three
// pairs, 64 jobs at once). Plain jobs need no trial.
type trial struct {
	runs int
	// mayWaitOnce is set after a prediction. One job may then wait without a trial, as for the next node of a list.
	mayWaitOnce bool
	active      bool
	missed      []lookup
}

// lookAhead follows a job that has waited for a read, and returns how long it took. waiter is nil if that job has failed.
func (tx *Tx) lookAhead(waiter *Job, later []*Job) time.Duration {
	began := time.Now()
	switch {
	case waiter != nil && tx.predict(waiter, later):
		tx.trial.mayWaitOnce = true
	case tx.trial.mayWaitOnce:
		tx.trial.mayWaitOnce = false
	default:
		tx.runTrial(later)
	}
	return time.Since(began)
}

// runTrial runs the jobs on trial, if that promises to save round trips.
func (tx *Tx) runTrial(jobs []*Job) {
	s := &tx.trial
	if s.runs == maxTrials || len(jobs) < minTrialJobs || tx.confined {
		return
	}
	s.runs++
	s.active, s.missed = true, nil
	tx.limit = sharedTx
	tx.clearUndo()
	tx.tryJobs(jobs)
	tx.rollBack()
	s.active = false
	if len(s.missed) == 0 {
		s.runs = maxTrials
		return
	}
	tx.runner.Trials.Add(1)
	tx.fetchGuessed(&fetch{unsent: s.missed})
}

func (tx *Tx) tryJobs(jobs []*Job) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	timeout := time.AfterFunc(maxRunTime, cancel)
	defer timeout.Stop()
	began, fruitless := time.Now(), 0
	for i, j := range jobs {
		if j.Trial == nil {
			continue
		}
		timeout.Reset(runTime(i) - time.Since(began))
		before := len(tx.trial.missed)
		tx.job, tx.Found = j, nil
		err := tx.runner.runPaced(ctx, tx, j, j.Trial)
		fruitless++
		if len(tx.trial.missed) > before {
			fruitless = 0
		}
		if fruitless == minTrialJobs || len(tx.trial.missed) >= maxGuessedReads || ctx.Err() != nil || tx.late() || lacksRoom(err) || isConflict(err) {
			return
		}
	}
}

// fetchGuessed ignores failures and gives up on a slow shard, because no job may really need the keys.
func (tx *Tx) fetchGuessed(f *fetch) {
	slow := time.NewTimer(slowRead)
	defer slow.Stop()
	for tx.sendReads(f); f.inFlight > 0; tx.sendReads(f) {
		select {
		case result := <-f.results:
			if result.response.GetError() != nil {
				return
			}
			_ = tx.completeRead(f, result) // it has no error unless the read is needed
		case <-slow.C:
			return
		}
	}
}

// defers reports whether a read is left to the end of a trial. The nodes of a pop are not: its reply
// usually names the next key, and they serve the following jobs too.
func (s *trial) defers(l lookup) bool {
	if !s.active {
		return false
	}
	if code := collection.CodeOf(l.op); code.Reads() && code.Writes() {
		return false
	}
	if len(s.missed) < maxGuessedReads {
		s.missed = append(s.missed, l)
	}
	return true
}

// guessReply answers an op whose node was deferred, as if its key were absent.
func guessReply(r *kvpb.Request) (*kvpb.Response, error) {
	encoded := r.GetGet().GetOp()
	if encoded == nil {
		encoded = write.Of(r).Value
	}
	op, err := collection.ParseOp(encoded)
	if err != nil {
		return nil, err
	}
	result, err := collection.Run(&op, collection.Stored{})
	guess := write.Result{Op: command.Collection, Applied: true, Text: string(result.Reply)}
	return guess.Response(), err
}
