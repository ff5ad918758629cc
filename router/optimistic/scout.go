package optimistic

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

const (
	maxScoutPasses = 3 // of one attempt
	// minScoutedJobs must be left in the round. A pass also ends after so many in a row that missed nothing.
	minScoutedJobs = 4
	maxScoutReads  = 1024
)

// scout finds out in advance what the remaining jobs of a round are going to read, where predict.go
// cannot (C18).
//
// A script that derives a key, as a job queue does from the ID that it pops, costs a round trip for
// which its whole round waits. The next job is most likely a call of the same script. So after a
// job has waited, the round runs the others on trial. It takes each key that it lacks as absent,
// undoes everything, and then reads those keys at once. A wrong guess can hide further keys: the next
// job then waits too, and another pass follows.
//
// Nothing but reads comes of a pass. The run that counts never guesses.
type scout struct {
	passes int
	// excused is set after a prediction. One job may then wait without a pass, as for the next node of a list.
	excused bool
	active  bool
	missed  []lookup
}

// lookAhead follows a job that has waited for a read, and returns how long it took. waiter is nil if that job has failed.
func (tx *Tx) lookAhead(waiter *Job, later []*Job) time.Duration {
	began := time.Now()
	switch {
	case waiter != nil && tx.predict(waiter, later):
		tx.scout.excused = true
	case tx.scout.excused:
		tx.scout.excused = false
	default:
		tx.scoutAhead(later)
	}
	return time.Since(began)
}

// scoutAhead runs one pass, if that promises to save round trips.
func (tx *Tx) scoutAhead(jobs []*Job) {
	s := &tx.scout
	if s.passes == maxScoutPasses || len(jobs) < minScoutedJobs || tx.confined {
		return
	}
	s.passes++
	s.active, s.missed = true, nil
	tx.limit = sharedTx
	tx.clearUndo()
	tx.tryJobs(jobs)
	tx.rollBack()
	s.active = false
	if len(s.missed) == 0 {
		s.passes = maxScoutPasses
		return
	}
	tx.runner.Scouts.Add(1)
	tx.fetchGuessed(&fetch{unsent: s.missed})
}

func (tx *Tx) tryJobs(jobs []*Job) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	timeout := time.AfterFunc(maxRunTime, cancel)
	defer timeout.Stop()
	began, fruitless := time.Now(), 0
	for i, j := range jobs {
		if j.Scout == nil {
			continue
		}
		timeout.Reset(runTime(i) - time.Since(began))
		before := len(tx.scout.missed)
		tx.job, tx.Found = j, nil
		err := tx.runner.runPaced(ctx, tx, j, j.Scout)
		fruitless++
		if len(tx.scout.missed) > before {
			fruitless = 0
		}
		if fruitless == minScoutedJobs || len(tx.scout.missed) >= maxScoutReads || ctx.Err() != nil || tx.late() || lacksRoom(err) || isConflict(err) {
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

// defers reports whether a read is left to the end of a pass. The nodes of a pop are not: its reply
// usually names the next key, and they serve the following jobs too.
func (s *scout) defers(l lookup) bool {
	if !s.active {
		return false
	}
	if code := collection.CodeOf(l.op); code.Reads() && code.Writes() {
		return false
	}
	if len(s.missed) < maxScoutReads {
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
