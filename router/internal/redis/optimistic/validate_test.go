package optimistic

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
)

// X23. A deposed leader answers the unconfirmed reads, and has missed the write of "a".
func TestNothingComesOfAnOutdatedRead(t *testing.T) {
	for name, ifAbsent := range map[string]func(*Tx) error{
		"returns": func(*Tx) error { return nil },
		"fails":   func(*Tx) error { return errors.New("absent") },
		"deletes": writes(command.Delete, "a"),
		"puts":    writes(command.Put, "a"),
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c, outdated, found := newCluster(t), 0, false
			<-c.start("a", writes(command.Increment, "a"))
			synctest.Wait()
			c.instead = func(r *kvpb.Request) *transact.Result {
				if !r.GetGet().GetUnconfirmed() {
					return nil
				}
				outdated++
				return &transact.Result{Response: &kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{}}}}
			}
			done := make(chan error, 1)
			j := &Job{Context: t.Context(), Keys: [][]byte{[]byte("a")}, Writes: true, Done: func(err error) { done <- err }}
			j.Run = func(_ context.Context, tx *Tx) error {
				got, err := tx.Do(getRequest([]byte("a")))
				found = got.GetGet().GetFound()
				if found || err != nil {
					return err
				}
				return ifAbsent(tx)
			}
			c.Submit(j)
			if err := <-done; err != nil || !found || outdated != 1 || string(c.data.Get("a").Value) != "1" {
				t.Errorf("a job that %s after %d outdated reads: found %v, error %v", name, outdated, found, err)
			}
		})
	}
}
