package optimistic

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
)

// loseB makes the shard of the key b leaderless for a while. Requests that may wait do so.
func (c *cluster) loseB(outage time.Duration) {
	back, start := time.Now().Add(outage), c.config.Start
	c.instead = func(r *kvpb.Request) *transact.Result {
		if time.Now().Before(back) && (usesKey(r, "b") || string(r.GetGet().GetKey()) == "b") {
			return failure(kvpb.Reason_REASON_NO_QUORUM, 'b')
		}
		return nil
	}
	c.config.Start = func(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
		if o.FailFast {
			start(r, o, respond)
			return
		}
		time.AfterFunc(min(time.Until(back), time.Until(o.Until)), func() { start(r, o, respond) })
	}
}

// outcome is how and when a job has ended.
type outcome struct {
	reason kvpb.Reason
	took   time.Duration
}

// startFor submits a job of a client that declares the key a, and has ten seconds.
func (c *cluster) startFor(client string, run func(context.Context, *Tx) error) <-chan outcome {
	done, began := make(chan outcome, 1), time.Now()
	c.Submit(&Job{
		Context: c.t.Context(), Client: client, Keys: [][]byte{[]byte("a")}, Deadline: began.Add(10 * time.Second), Run: run,
		Abandoned: func() bool { return false },
		Done:      func(err error) { done <- outcome{kvpb.DetailOf(err).GetReason(), time.Since(began)} },
	})
	return done
}

func TestAJobThatWaitsForAShardDelaysOnlyItsOwnClient(t *testing.T) {
	const ok = kvpb.Reason_REASON_UNSPECIFIED
	for _, op := range []command.Kind{command.Increment, command.Put} { // the read fails, or the commit
		for outage, want := range map[time.Duration]outcome{
			3 * time.Second: {ok, 3 * time.Second},
			time.Hour:       {kvpb.Reason_REASON_NO_QUORUM, 9 * time.Second},
		} {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c := newCluster(t)
				c.loseB(outage)
				var mu sync.Mutex
				var order []string // of the last runs
				start := func(name, keys string) <-chan outcome {
					return c.startFor(name[:3], func(_ context.Context, tx *Tx) error {
						mu.Lock()
						order = append(slices.DeleteFunc(order, func(n string) bool { return n == name }), name)
						mu.Unlock()
						return writes(op, keys)(tx)
					})
				}
				c.hold("a")
				before, waiter, after, other := start("ann0", "a"), start("ann1", "a b"), start("ann2", "a"), start("bob", "a c")
				if first, second := <-before, <-other; first != (outcome{ok, time.Second}) || first != second {
					t.Errorf("jobs on healthy shards: %v and %v", first, second)
				}
				later, again := start("ann3", "a"), start("bob", "a")
				if got := <-again; got != (outcome{}) {
					t.Errorf("a later job of another client: %v", got)
				}
				if got, next := <-waiter, <-after; got != want || next != (outcome{ok, want.took}) || (<-later).reason != ok {
					t.Errorf("the job that waits: %v, want %v; the next of its client: %v", got, want, next)
				}
				order = slices.DeleteFunc(order, func(name string) bool { return name == "bob" || (name == "ann1" && want.reason != ok) })
				if !slices.IsSorted(order) {
					t.Errorf("safety violation: the order is %s", order)
				}
				if len(c.parked)+len(c.assigned.byUser) > 0 {
					t.Errorf("%v and %v remain", c.parked, c.assigned.byUser)
				}
			})
		}
	}
}

func TestEveryJobIsAnsweredByItsOwnDeadline(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t)
		slow := func(ctx context.Context, tx *Tx) error {
			select {
			case <-ctx.Done():
				return context.Cause(ctx)
			case <-time.After(4 * time.Second):
				return writes(command.Increment, "a")(tx)
			}
		}
		results := []<-chan outcome{c.startFor("", slow), c.startFor("", slow), c.startFor("", slow), c.startFor("", slow)}
		time.Sleep(7 * time.Second) // on the fake clock
		results = append(results, c.startFor("", slow))
		for i, done := range results {
			if got := <-done; got.took > 10*time.Second || (got.reason == kvpb.Reason_REASON_BUSY) != (i == 2 || i == 3) {
				t.Errorf("job %d: %v", i, got)
			}
		}
		if got := string(c.data.Get("a").Value); got != "3" {
			t.Errorf("safety violation: %s jobs took effect", got)
		}
	})
}
