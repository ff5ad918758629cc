package optimistic

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/scheduler"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// timePayer adds up the time for which it is charged.
type timePayer struct{ charged time.Duration }

func (p *timePayer) ChargeTime(d time.Duration) { p.charged += d }

func (*timePayer) ChargeWork(int) {}

func (*timePayer) ChargeMore(_, _ int) {}

// compute takes some time of a core, on the fake clock.
func compute(tx *Tx, needs time.Duration) error {
	const step = 100 * time.Microsecond
	for range needs / step {
		time.Sleep(step) // work, on the fake clock
		if err := tx.Pace(nil); err != nil {
			return err
		}
	}
	return nil
}

func TestARunHoldsNoTimeSliceAndPaysNoTimeWhileItWaitsForARead(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const needs = 10 * time.Millisecond
		c, began := newCluster(t), time.Now()
		c.scheduler = scheduler.New(2) // Two cores have one time slice.
		start := c.config.Start
		c.config.Start = func(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response)) {
			if string(r.GetGet().GetKey()) != "slow" {
				start(r, o, respond)
				return
			}
			time.AfterFunc(time.Second, func() { start(r, o, respond) })
		}
		payer, reader := &timePayer{}, make(chan error, 1)
		c.Submit(&Job{
			Context: t.Context(), Keys: [][]byte{[]byte("a")}, Payer: payer, Done: func(err error) { reader <- err },
			Run: func(_ context.Context, tx *Tx) error {
				return errors.Join(compute(tx, needs), sends(getRequest([]byte("slow")))(tx))
			},
		})
		err := <-c.start("b", func(tx *Tx) error { return compute(tx, 3*needs) })
		if took := time.Since(began); err != nil || took > 4*needs {
			t.Errorf("the other run has ended after %v: %v", took, err)
		}
		if err := <-reader; err != nil || payer.charged != needs {
			t.Errorf("the reader was charged %v, want %v: %v", payer.charged, needs, err)
		}
	})
}
