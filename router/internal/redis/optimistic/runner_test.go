package optimistic

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// newRunner has a shard without records. The nth Txn, from 1, succeeds if unchanged says so.
func newRunner(t *testing.T, unchanged func(n int) bool) *Runner {
	t.Cleanup(func() { time.Sleep(2 * idleTime) }) // on the fake clock, until the idle goroutines end
	txns := 0
	return New(Config{Budget: &budget.Budget{}, RetryTime: time.Hour, Start: func(r *kvpb.Request, _ transact.Options, respond func(*kvpb.Response)) {
		if r.GetGet() != nil {
			respond(&kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{}}})
			return
		}
		txns++
		result := &kvpb.TxnResponse{Succeeded: unchanged(txns)}
		for range r.GetTxn().ElseOps {
			result.Answers = append(result.Answers, &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Get{Get: &kvpb.GetResponse{}}})
		}
		respond(&kvpb.Response{Answer: &kvpb.Response_Txn{Txn: result}})
	}})
}

func submit(t *testing.T, r *Runner, abandoned bool, run func(context.Context, *Tx) error) <-chan error {
	done := make(chan error, 1)
	r.Submit(&Job{
		Context: t.Context(), Keys: [][]byte{[]byte("{t}")}, Run: run,
		Abandoned: func() bool { return abandoned }, Done: func(err error) { done <- err },
	})
	return done
}

var errTimeLimit = errors.New("time limit")

// readAndLoop reads keys, and runs until it is cancelled or a second has passed.
func readAndLoop(ctx context.Context, tx *Tx, keys ...string) error {
	for _, key := range keys {
		tx.Do(getRequest([]byte(key)))
	}
	ctx, cancel := context.WithTimeoutCause(ctx, time.Second, errTimeLimit)
	defer cancel()
	<-ctx.Done()
	return context.Cause(ctx)
}

func TestALongRunEndsSoonAfterAnInconsistentRead(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r, runs, began := newRunner(t, func(n int) bool { return n == 1 }), 0, time.Now()
		err := <-submit(t, r, false, func(ctx context.Context, tx *Tx) error {
			runs++
			if runs > 1 {
				return nil
			}
			readAndLoop(ctx, tx, "{t}a", "{t}b")
			return readAndLoop(ctx, tx, "{t}c")
		})
		if took := time.Since(began); err != nil || took > time.Second+validateEvery {
			t.Errorf("%v after %v", err, took)
		}
	})
}

func TestARunThatSawOneMomentFailsOnceThoughItsKeysChange(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r, began := newRunner(t, func(n int) bool { return n == 1 }), time.Now()
		err := <-submit(t, r, false, func(ctx context.Context, tx *Tx) error { return readAndLoop(ctx, tx, "{t}a", "{t}b") })
		if took := time.Since(began); err != errTimeLimit || took != time.Second {
			t.Errorf("%v after %v", err, took)
		}
	})
}

func TestAJobThatIsCanceledDuringItsRunIsRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := newRunner(t, nil)
		for _, keys := range [][][]byte{nil, {[]byte("{t}")}} {
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			r.Submit(&Job{Context: ctx, Keys: keys, Done: func(err error) { done <- err }, Run: func(ctx context.Context, _ *Tx) error {
				cancel()
				return context.Cause(ctx)
			}})
			if err := <-done; kvpb.DetailOf(err).GetKind() != kvpb.Kind_KIND_REFUSED {
				t.Errorf("with %d keys: %v", len(keys), err)
			}
		}
	})
}

func TestAnAbandonedJobRunsOnlyAfterAShortWait(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := newRunner(t, nil)
		slow := func(context.Context, *Tx) error {
			time.Sleep(abandonAfter * 2 / 3) // a slow job, on the fake clock
			return nil
		}
		first, second, third, awaited := submit(t, r, true, slow), submit(t, r, true, slow), submit(t, r, true, slow), submit(t, r, false, slow)
		if err := errors.Join(<-first, <-second, <-awaited); err != nil {
			t.Error(err)
		}
		if <-third == nil {
			t.Error("the third job ran")
		}
	})
}

func TestAJobWaitsOnlyForJobsOfItsUserOrItsKey(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r, began := newRunner(t, nil), time.Now()
		var jobs sync.WaitGroup
		for _, job := range []struct {
			user, key string
			wait      time.Duration
		}{
			{"ann", "shop/{42}", 0},
			{"bob", "bank/{42}", 0},
			{"ann", "cart/{42}", time.Second},
			{"cid", "shop/{42}", 2 * time.Second},
			{"ann", "shop/{43}", 0},
		} {
			jobs.Add(1)
			r.Submit(&Job{
				Context: t.Context(), User: job.user, Keys: [][]byte{[]byte(job.key)},
				Abandoned: func() bool { return false }, Done: func(error) { jobs.Done() },
				Run: func(context.Context, *Tx) error {
					if waited := time.Since(began); waited != job.wait {
						t.Errorf("%s on %s waited %v, want %v", job.user, job.key, waited, job.wait)
					}
					time.Sleep(time.Second) // a slow job, on the fake clock
					return nil
				},
			})
		}
		jobs.Wait()
		if len(r.assigned.byUser) > 0 {
			t.Errorf("assignments remain: %v", r.assigned.byUser)
		}
	})
}
