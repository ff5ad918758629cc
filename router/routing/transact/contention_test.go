package transact_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/request"
)

// busyWorld has a line at the key c, which no transaction is in.
func busyWorld(t *testing.T, homesMove bool) *world {
	w := newWorld(t)
	w.hasLines, w.homesMove = true, homesMove
	holder := w.begin(then(remove(w.a), remove(w.c)), transact.Options{}).deliver(prepare)
	loser := w.begin(then(remove(w.b), remove(w.c)), transact.Options{}).deliver(prepare)
	holder.run()
	loser.run().txn()
	return w
}

// inLockstep lets a millisecond pass and delivers each machine's steps, until all are done. It returns how often.
func (w *world) inLockstep(all []*router) (rounds int) {
	for ; slices.ContainsFunc(all, func(r *router) bool { return !r.done }); rounds++ {
		w.now = w.now.Add(time.Millisecond)
		counts := make([]int, len(all))
		for i, r := range all {
			counts[i] = len(r.pending)
		}
		for i, r := range all {
			for range counts[i] {
				r.deliver(request.Name(r.pending[0].Request))
			}
			if !r.wakeAt.IsZero() && !w.now.Before(r.wakeAt) {
				r.next()
			}
		}
	}
	return rounds
}

func TestTransactionsAtABusyKeyNeedOneAttemptEach(t *testing.T) {
	const callers = 32
	for _, c := range []struct {
		name           string
		homesMove, two bool
		maxRounds      int
	}{
		{"one counter, whose shard decides", true, false, 3},
		{"one counter, locked in turn", false, false, 2*callers + 1},
		{"two counters", true, true, 2*callers + 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := busyWorld(t, c.homesMove)
			var all []*router
			for i := range callers {
				txn := then(add(fmt.Sprintf("{%s}%d", w.a, i), 1), add(w.c, 1))
				if c.two {
					txn.ThenOps = append(txn.ThenOps, add(w.b, 1))
				}
				all = append(all, w.begin(txn, transact.Options{}))
			}
			rounds, attempts := w.inLockstep(all), 0
			for i, r := range all {
				attempts += r.result.Attempts
				if got := r.txn().Answers[1].GetWrite().GetIncrement().Value; got != int64(i+1) {
					t.Errorf("transaction %d has committed as number %d", i+1, got)
				}
			}
			// The second counter gets its line only once they have met there.
			if c.two {
				attempts, rounds = attempts-(callers-1), rounds-3
			}
			if attempts > callers || rounds > c.maxRounds {
				t.Errorf("%d attempts in %d rounds", attempts, rounds)
			}
			w.expect(w.c, strconv.Itoa(callers))
		})
	}
}

// Writers in line leave no gap between their locks, so a read that only paused would never get its own.
func TestAReadThatNeedsLocksTakesItsTurnAmongWriters(t *testing.T) {
	w := busyWorld(t, false)
	writers := func() (all []*router) {
		for range 16 {
			all = append(all, w.begin(then(add(w.a, 1), add(w.c, 1)), transact.Options{}))
		}
		return all
	}
	earlier, reader := writers(), w.begin(then(get(w.a), get(w.c)), transact.Options{})
	for len(reader.pending) > 0 && request.Name(reader.pending[0].Request) != prepare {
		reader.deliverUpTo(1)
		w.begin(then(add(w.a, 0)), transact.Options{}).run() // so that its fetches disagree
	}
	w.inLockstep(slices.Concat(earlier, []*router{reader}, writers()))
	got := reader.txn().Answers[1].GetGet().GetValue()
	if r := reader.result; !r.LockedRead || r.Conflicts > 0 || string(got) != "16" {
		t.Errorf("it has read %q: %+v", got, r)
	}
}

func TestAllTriesOfAWriteAgreeOnItsHome(t *testing.T) {
	// Each try takes some steps, and then the two take the others. Only the first router has seen the key busy.
	for moverSteps := range 5 {
		for otherSteps := range 4 {
			for _, splits := range []bool{false, true} {
				w := busyWorld(t, true)
				call := transact.Call{Request: &kvpb.Request{Session: w.newSession(), Call: &kvpb.Request_Txn{Txn: then(add(w.a, 1), add(w.c, 1))}}}
				mover := w.beginCall(call)
				w.coordinator = transact.NewCoordinator(transact.Config{Random: rand.New(rand.NewPCG(3, 4)).Uint64})
				other := w.beginCall(call)
				other.deliverUpTo(otherSteps)
				mover.deliverUpTo(moverSteps)
				if parts, _ := w.open(); splits && parts == 0 {
					w.split(w.a)
					w.split(w.c)
				}
				w.inLockstep([]*router{other, mover})
				for _, r := range []*router{mover, other, w.beginCall(call).run()} {
					if got := r.txn(); got.Answers[1].GetWrite().GetIncrement().Value != 1 {
						t.Errorf("after %d and %d steps: %v", moverSteps, otherSteps, got)
					}
				}
				w.expect(w.a, "1", w.c, "1")
			}
		}
	}
}

func (r *router) deliverUpTo(steps int) {
	for ; steps > 0 && len(r.pending) > 0; steps-- {
		r.deliver(request.Name(r.pending[0].Request))
	}
}

func TestAStuckTransactionHoldsUpItsLineOnlyBriefly(t *testing.T) {
	w := busyWorld(t, false)
	began := w.now
	w.begin(then(add(w.a, 1), add(w.c, 1)), transact.Options{}) // Its shards never answer.
	r := w.begin(then(add(w.b, 1), add(w.c, 1)), transact.Options{})
	if len(r.sent) > 0 {
		t.Fatalf("it has passed the line: %v", r.sent)
	}
	if !r.run().txn().Applied || w.now.Sub(began) != 500*time.Millisecond {
		t.Errorf("%+v after %v", r.result, w.now.Sub(began))
	}
}

func TestATransactionWhoseTurnComesTooLateIsRefused(t *testing.T) {
	w := busyWorld(t, false)
	w.begin(then(add(w.a, 1), add(w.c, 1)), transact.Options{})
	r := w.begin(then(add(w.b, 1), add(w.c, 1)), transact.Options{})
	w.now = w.now.Add(9500 * time.Millisecond)
	r.next()
	r.expectError(refused, kvpb.Reason_REASON_BUSY)
	if len(r.sent) > 0 {
		t.Errorf("sent: %v", r.sent)
	}
}
