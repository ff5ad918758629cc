package kvnode

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// A node that stops waits for the routers that are being served, lets no other
// in, and does not wait for ever.
func TestAStoppingNodeWaitsForItsRouters(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		v := newDrainer()
		for range 2 {
			if !v.tryAdd() {
				t.Fatal("a stream was refused before close")
			}
		}
		closed := make(chan struct{})
		go func() {
			v.close(context.Background())
			close(closed)
		}()
		synctest.Wait()
		if v.tryAdd() {
			t.Fatal("a stream was accepted after close")
		}
		v.done()
		synctest.Wait()
		select {
		case <-closed:
			t.Fatal("it did not wait for the second")
		default:
		}
		v.done()
		<-closed
		v.close(context.Background()) // again, and empty

		stuck := newDrainer()
		stuck.tryAdd()
		ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
		defer cancel()
		stuck.close(ctx)
	})
}
