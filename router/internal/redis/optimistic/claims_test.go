package optimistic

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

// besideWriter runs a job that reads, computes for a time and writes. Meanwhile it calls write again and again.
func (s *starvation) besideWriter(read func(*Tx) error, computes time.Duration, write func()) error {
	done := make(chan error, 1)
	s.Submit(&Job{
		Context: s.t.Context(), User: "ann", Keys: [][]byte{[]byte(shop + "result")},
		Abandoned: func() bool { return false }, Done: func(err error) { done <- err },
		Run: func(ctx context.Context, tx *Tx) error {
			if err := read(tx); err != nil {
				return err
			}
			select {
			case <-ctx.Done():
				return context.Cause(ctx)
			case <-time.After(computes):
				return writes(command.Put, shop+"result")(tx)
			}
		},
	})
	for len(done) == 0 {
		write()
	}
	return <-done
}

func TestALongJobOutlastsWritersOfItsCollection(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStarvation(t, 0)
		s.data.Do(pushMany(shop+"list", 5000))
		// Each write cuts an attempt short, at its next fetch.
		walk := func(tx *Tx) error {
			for i := range 10 {
				if _, err := tx.Do(opOn(shop+"list", collection.LIndex, 400*i)); err != nil {
					return err
				}
				time.Sleep(50 * time.Millisecond) // on the fake clock
			}
			return nil
		}
		err := s.besideWriter(walk, 4*time.Second, func() {
			time.Sleep(33 * time.Millisecond) // on the fake clock
			if err := <-s.submit("bob", "writer", "list", sends(pushMany(shop+"list", 1))); err != nil {
				t.Error(err)
			}
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// One write is always in flight when the claim begins.
func TestALongJobOutlastsPlainWritersOfItsString(t *testing.T) {
	for _, computes := range []time.Duration{200 * time.Millisecond, 900 * time.Millisecond, 2 * time.Second, 4500 * time.Millisecond} {
		t.Run(fmt.Sprint(computes), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				s := newStarvation(t, 0)
				var others sync.WaitGroup
				defer others.Wait()
				err := s.besideWriter(sends(getRequest([]byte(shop+"hot"))), computes, func() {
					others.Go(func() {
						began := time.Now()
						s.Yield("ann", []byte(shop+"cold"))
						if waited := time.Since(began); waited > s.config.RetryTime/yieldShare || s.Claims().OnKey([]byte(shop+"cold")) != nil {
							t.Errorf("the write of another key has waited for %v", waited)
						}
					})
					s.put(shop + "hot")
				})
				synctest.Wait()
				if err != nil || s.HasClaims() {
					t.Errorf("the job has ended with %v, and a claim remains: %v", err, s.HasClaims())
				}
			})
		})
	}
}
