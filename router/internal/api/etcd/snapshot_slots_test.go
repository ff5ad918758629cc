package etcd

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/internal/api/calls"
)

// ReadSnapshot is tested with a whole router.
func (*testShard) ReadSnapshot(context.Context, []byte, []byte, func(calls.Do) error) error {
	return errors.ErrUnsupported
}

func TestSurplusSnapshotsWaitAndEachTenantHasOnePlace(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		slots, began := newSnapshotSlots(), make(chan uint64, 100)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		finish := make(chan struct{})
		start := func(ctx context.Context, tenant uint64) {
			go func() {
				if leave, err := slots.enter(ctx, spaceID{id: tenant}); err == nil {
					began <- tenant
					select {
					case <-finish:
					case <-ctx.Done():
					}
					leave()
				}
			}()
			synctest.Wait()
		}
		for tenant := range uint64(maxSnapshots) {
			start(ctx, tenant)
			start(ctx, 0)
			if got := <-began; got != tenant || len(began) > 0 {
				t.Fatalf("tenant %d and %d others have begun in place of %d", got, len(began), tenant)
			}
		}
		impatient, giveUp := context.WithCancel(ctx)
		start(impatient, 99)
		giveUp()
		start(ctx, 99)
		if len(began) > 0 {
			t.Fatalf("tenant %d has begun without a slot", <-began)
		}
		finish <- struct{}{}
		if got := <-began; got != 99 {
			t.Errorf("the free slot goes to tenant %d", got)
		}
	})
}
