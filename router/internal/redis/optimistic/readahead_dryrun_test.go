package optimistic

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

type dryRunFunc func(context.Context, *Tx) error

func (f dryRunFunc) DryRun(ctx context.Context, tx *Tx) error { return f(ctx, tx) }

func (dryRunFunc) MayRead([]byte) bool { return true }

// getEach reads the keys with a prefix and the numbers below n. In a dry run it skips those that are missing.
func getEach(tx *Tx, prefix string, n int) error {
	for i := range n {
		if _, err := tx.Do(getRequest(fmt.Append(nil, prefix, i))); err != nil && !errors.Is(err, ErrNotRead) {
			return err
		}
	}
	return nil
}

// withDryRuns runs a job that has ten seconds. It reads 100 keys, and then calls end().
func (c *cluster) withDryRuns(dry dryRunFunc, end func(*Tx) error) error {
	done := make(chan error, 1)
	c.Submit(&Job{
		Context: c.t.Context(), Keys: [][]byte{[]byte("a")}, Deadline: time.Now().Add(10 * time.Second), DryRunner: dry,
		Abandoned: func() bool { return false }, Done: func(err error) { done <- err },
		Run: func(_ context.Context, tx *Tx) error {
			if err := getEach(tx, "a", 100); err != nil {
				return err
			}
			return end(tx)
		},
	})
	return <-done
}

// misledTo returns a dry run that reads the keys of the real run, and then others.
func misledTo(prefix string, n int) dryRunFunc {
	return func(_ context.Context, tx *Tx) error {
		return errors.Join(getEach(tx, "a", 100), getEach(tx, prefix, n))
	}
}

func TestAnEndlessDryRunLeavesTimeForTheRealOne(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c, dryRuns, began := newCluster(t), 0, time.Now()
		err := c.withDryRuns(func(ctx context.Context, _ *Tx) error {
			dryRuns++
			<-ctx.Done()
			return ctx.Err()
		}, sends())
		if took := time.Since(began); err != nil || dryRuns != 1 || took > 4*time.Second {
			t.Errorf("%v after %v and %d dry runs", err, took, dryRuns)
		}
	})
}

func TestWrongGuessesReadABoundedNumberOfKeys(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		endless := func(_ context.Context, tx *Tx) error { return getEach(tx, "b", 1<<30) }
		if err := c.withDryRuns(endless, sends()); err != nil || len(c.reads) > 3*maxSeriesReads+200 {
			t.Errorf("%v after %d reads", err, len(c.reads))
		}
	})
}

func TestAShardThatOnlyAGuessNeedsFailsNoJob(t *testing.T) {
	for _, answers := range []bool{true, false} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c := newCluster(t)
			start := c.config.Start
			c.config.Start = func(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
				switch {
				case !strings.HasPrefix(string(r.GetGet().GetKey()), "b"):
					start(r, o, respond)
				case answers:
					respond(failure(kvpb.Reason_REASON_NO_QUORUM, 'b').Response)
				}
			}
			if err := c.withDryRuns(misledTo("b", 10), sends()); err != nil {
				t.Errorf("the shard answers: %v; %v", answers, err)
			}
		})
	}
}

func TestUnusedDataGivesWayToTheRealRun(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const memory = 8 << 20
		c := newCluster(t)
		c.config.Budget.Max = memory
		for i := range 100 {
			c.data.Put(fmt.Sprint("b", i), strings.Repeat("x", 50<<10))
		}
		held := 0
		err := c.withDryRuns(misledTo("b", 100), func(tx *Tx) error {
			held = max(held, tx.held)
			return tx.reserve(memory - memory/16)
		})
		synctest.Wait()
		if err != nil || held < memory/16 || held > memory/4 || c.config.Budget.Used() != 0 {
			t.Errorf("%v; the Tx has held %d bytes, and %d are not released", err, held, c.config.Budget.Used())
		}
	})
}

func TestAJobPaysOnlyForTheListedKeysThatItUses(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const valueBytes = 20 << 10
		c, b, done := newCluster(t), &bill{}, make(chan error, 1)
		for i := range 100 {
			c.data.Put(fmt.Sprint("a", i), strings.Repeat("x", valueBytes))
			c.data.Put(fmt.Sprint("b", i), strings.Repeat("x", valueBytes))
		}
		c.Submit(&Job{
			Context: t.Context(), Keys: [][]byte{[]byte("a")}, Payer: b, DryRunner: misledTo("b", 100), Done: func(err error) { done <- err },
			Run: func(_ context.Context, tx *Tx) error { return getEach(tx, "a", 100) },
		})
		each := readWork + int(work.Bytes(valueBytes))
		if err := <-done; err != nil || len(c.reads) < 200 || b.work < 100*each-chargedWork || b.work > 120*each {
			t.Errorf("work %d for %d reads: %v", b.work, len(c.reads), err)
		}
	})
}
