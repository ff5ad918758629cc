package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

var hot = []byte("hot")

// extend adds a byte to the hot key.
func extend(tx *client.Tx) error {
	record, _, err := tx.Get(hot)
	tx.Put(hot, append(record.Value, 'x'))
	return err
}

func TestTransactNamesItsConflictsWhenTimeRunsOutInACall(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			fails        func(*kvpb.Request) bool
			reason       kvpb.Reason
			kind         error
			conflicts    int
			names, lacks string
		}{
			"in a read": {
				func(r *kvpb.Request) bool { return r.GetGet() != nil }, kvpb.Reason_REASON_DEADLINE, client.ErrRefused, 2, "in 2 of 3 attempts", "nothing was",
			},
			"in the commit": {
				func(r *kvpb.Request) bool { return r.GetTxn() != nil }, kvpb.Reason_REASON_DEADLINE_PASSED, client.ErrUnknown, 1,
				"in 1 of 2 attempts", "nothing was",
			},
			"at once": {
				func(r *kvpb.Request) bool { return r.GetTxn() != nil }, kvpb.Reason_REASON_DEADLINE_PASSED, client.ErrUnknown, 0, "planted", "other writers",
			},
			"no permission": {
				func(r *kvpb.Request) bool { return r.GetTxn() != nil }, kvpb.Reason_REASON_PERMISSION_DENIED, client.ErrRefused, 1, "planted", "other writers",
			},
		} {
			f := start(t, newData())
			kv := open(t, client.Options{}, f)
			runs := 0
			err := kv.Transact(t.Context(), func(tx *client.Tx) error {
				runs++
				if runs > c.conflicts {
					f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
						return &kvpb.Response{Answer: &kvpb.Response_Error{Error: kvpb.Detail(c.reason, "planted")}}, c.fails(r)
					})
				}
				err := extend(tx)
				kv.Append(t.Context(), hot, []byte("y"))
				return err
			})
			if !errors.Is(err, c.kind) || !strings.Contains(err.Error(), c.names) || strings.Contains(err.Error(), c.lacks) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestTransactionsOnAHotKeyTakeTurns(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const callers = 64
		kv := open(t, client.Options{Timeout: time.Minute}, start(t, newData()))
		var runs atomic.Int32
		var group sync.WaitGroup
		for range callers {
			group.Go(func() {
				err := kv.Transact(t.Context(), func(tx *client.Tx) error {
					runs.Add(1)
					defer time.Sleep(10 * time.Millisecond) // the work during which others write
					return extend(tx)
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		group.Wait()
		record, _, err := kv.Get(t.Context(), hot)
		if err != nil || len(record.Value) != callers || runs.Load() > 2*callers {
			t.Errorf("%d writes in %d runs: %v", len(record.Value), runs.Load(), err)
		}
	})
}

// The inner call needs the lock that the outer one has.
func TestANestedTransactDoesNotWaitForItsCallerForever(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		kv := open(t, client.Options{Timeout: time.Minute}, start(t, newData()))
		afterAConflict := func(then func() error) func(*client.Tx) error {
			runs := 0
			return func(tx *client.Tx) error {
				if runs++; runs > 1 {
					return then()
				}
				err := extend(tx)
				kv.Append(t.Context(), hot, []byte("y"))
				return err
			}
		}
		err := kv.Transact(t.Context(), afterAConflict(func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			return kv.Transact(ctx, afterAConflict(func() error { return nil }))
		}))
		if err != nil {
			t.Error(err)
		}
	})
}

func TestTransactReturnsTheRefusalOfAWrite(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		kv := open(t, client.Options{}, f)
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			rolledBack := &kvpb.TxnResponse{Succeeded: true, FailedOp: 1, Refusal: kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the key holds a hash")}
			return &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: rolledBack}}, r.GetTxn() != nil
		})
		err := kv.Transact(t.Context(), func(tx *client.Tx) error {
			tx.Put([]byte("string"), nil)
			tx.Put([]byte("hash"), nil, client.ReturnPrevious())
			return nil
		})
		if !errors.Is(err, client.ErrRefused) || !strings.Contains(err.Error(), "holds a hash") {
			t.Errorf("nothing was written, and the result is %v", err)
		}
	})
}

func TestAPanicOnAStateThatNeverExistedRunsTheFunctionAgain(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		kv := open(t, client.Options{}, start(t, newData()))
		runs := 0
		defer func() {
			if recover() == nil || runs != 2 {
				t.Errorf("want a panic in run 2, whose reads are right, and got %d runs", runs)
			}
		}()
		_ = kv.Transact(t.Context(), func(tx *client.Tx) error {
			tx.GetMany([][]byte{hot, []byte("other")})
			if runs++; runs == 1 {
				kv.Put(t.Context(), hot, nil)
			}
			panic("the total is wrong")
		})
	})
}

func TestARequiredConditionThatFailsIsNoConflict(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		kv := open(t, client.Options{}, start(t, newData()))
		lock := []byte("lock")
		runs := 0
		err := kv.Transact(t.Context(), func(tx *client.Tx) error {
			tx.Require(client.Compare(lock, client.IfAbsent()))
			err := extend(tx)
			runs++
			kv.Put(t.Context(), [][]byte{hot, lock}[min(runs, 2)-1], nil)
			return err
		})
		if !errors.Is(err, client.ErrConditionFailed) || errors.Is(err, client.ErrConflict) || errors.Is(err, client.ErrTemporary) || runs != 2 {
			t.Errorf("after %d runs: %v", runs, err)
		}
	})
}

func TestARollbackIsAnError(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		kv := open(t, client.Options{}, start(t, newData()))
		put := client.PutOp(hot, []byte("text"))
		for want, last := range map[string]client.Op{
			"<nil>": client.GetOp(hot), "NOT_AN_INTEGER": client.IncrementOp(hot, 1), "condition of operation 1": client.PutOp(hot, nil, client.IfAbsent()),
		} {
			result, err := kv.Txn(t.Context(), client.Txn{Then: []client.Op{put, last}})
			if !strings.Contains(fmt.Sprint(err), want) || len(result.Outcomes) != 2 {
				t.Errorf("got %v and %v, want %s", err, result.Err(), want)
			}
		}
	})
}

func TestAFunctionThatReturnsDuringTheReadOfAGoroutineCommitsNothing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		kv := open(t, client.Options{}, f)
		arrived, returned := make(chan struct{}), make(chan struct{})
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			if string(r.GetGet().GetKey()) == "slow" {
				close(arrived)
				<-returned
			}
			return nil, false
		})
		var group sync.WaitGroup
		err := kv.Transact(t.Context(), func(tx *client.Tx) error {
			tx.Put(hot, nil)
			group.Go(func() { tx.Get([]byte("slow")) })
			<-arrived
			return nil
		})
		close(returned)
		group.Wait()
		if _, found, _ := kv.Get(t.Context(), hot); found || !errors.Is(err, client.ErrRefused) {
			t.Errorf("the key exists: %v, and the result is %v", found, err)
		}
	})
}
