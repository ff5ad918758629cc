package client_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// refuseAll makes a router refuse every request for a reason.
func (f *fake) refuseAll(reason kvpb.Reason) {
	f.play(func(*kvpb.Request) (*kvpb.Response, bool) {
		return &kvpb.Response{Answer: &kvpb.Response_Error{Error: kvpb.Detail(reason, "as the test says")}}, true
	})
}

func TestTheZeroTimeMeansNoExpiry(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f, sent := start(t, newData()), make(chan *kvpb.Expiry, 1)
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			sent <- r.GetPut().Expiry
			return nil, false
		})
		c := open(t, client.Options{}, f)
		for at, never := range map[time.Time]bool{{}: true, time.Unix(0, 0): false} {
			_, err := c.Put(t.Context(), []byte("k"), nil, client.ExpireAt(at))
			if expiry := <-sent; err != nil || expiry.GetNever() != never {
				t.Errorf("%v is sent as %v: %v", at, expiry, err)
			}
		}
	})
}

func TestAConditionOnVersionZeroIsLoggedOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		ctx, k := t.Context(), []byte("k")
		for i, c := range []struct {
			warning string
			call    func(*client.Client)
		}{
			{"", func(c *client.Client) { c.Put(ctx, k, k, client.IfVersion(1)) }},
			{"use IfAbsent", func(c *client.Client) { c.Delete(ctx, k, client.IfVersion(0)) }},
			{"use IfAbsent", func(c *client.Client) { c.BatchWrite(ctx, client.PutOp(k, k, client.IfVersion(0))) }},
			{"use IfAbsent", func(c *client.Client) {
				c.Txn(ctx, client.Txn{If: []client.Comparison{client.Compare(k, client.IfVersion(0))}})
			}},
		} {
			var log strings.Builder
			f := start(t, newData())
			f.refuseAll(kvpb.Reason_REASON_PERMISSION_DENIED)
			kv := open(t, client.Options{Log: slog.New(slog.NewTextHandler(&log, nil))}, f)
			c.call(kv)
			c.call(kv)
			kv.Close()
			if strings.Count(log.String(), "level=WARN") != min(1, len(c.warning)) || !strings.Contains(log.String(), c.warning) {
				t.Errorf("call %d logs %q, want %q", i, &log, c.warning)
			}
		}
	})
}

func TestVersionZeroIsAFailedCondition(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		ctx := t.Context()
		kv := open(t, client.Options{}, start(t, newData()))
		if _, err := kv.Put(ctx, []byte("present"), nil); err != nil {
			t.Fatal(err)
		}
		for _, k := range [][]byte{[]byte("present"), []byte("absent")} {
			if put, err := kv.Put(ctx, k, k, client.IfVersion(0)); err != nil || put.Applied {
				t.Errorf("Put of %s: %+v, %v", k, put, err)
			}
			txn := client.Txn{If: []client.Comparison{client.Compare(k, client.IfVersion(0))}, Else: []client.Op{client.GetOp(k)}}
			if result, err := kv.Txn(ctx, txn); err != nil || result.Succeeded || len(result.Outcomes) != 1 {
				t.Errorf("Txn on %s: %+v, %v", k, result, err)
			}
		}
	})
}

func TestAWriteThatCannotObeyAnOptionIsRefused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		ctx, k := t.Context(), []byte("k")
		kv := open(t, client.Options{}, start(t, newData()))
		refused := func(_ any, err error) {
			t.Helper()
			if e, ok := errors.AsType[*client.Error](err); !ok || e.Reason != kvpb.Reason_REASON_INVALID_ARGUMENT {
				t.Errorf("got %v", err)
			}
		}
		refused(kv.Put(ctx, k, k, client.IfVersion(1), client.IfAbsent()))
		refused(kv.Put(ctx, k, k, client.OnlyWhen(client.WhenAny)))
		refused(kv.Append(ctx, k, k, client.TTL(time.Second)))
		refused(kv.BatchWrite(ctx, client.IncrementOp(k, 1, client.TTL(time.Second))))
		refused(kv.Txn(ctx, client.Txn{Else: []client.Op{client.IncrementOp(k, 1, client.TTL(time.Second))}}))
		refused(kv.Load(ctx, k, client.Piece{}, client.IfVersion(1), client.IfAbsent()))
		refused(kv.Put(ctx, k, k, client.TTL(0)))
		refused(kv.Put(ctx, k, k, client.TTL(-1)))
		refused(kv.BatchWrite(ctx, client.ExpireOp(k, client.TTL(time.Until(time.Time{})))))
		refused(kv.Txn(ctx, client.Txn{Else: []client.Op{client.PutOp(k, k, client.TTL(0))}}))
		refused(kv.Delete(ctx, k, client.TTL(time.Second)))
		refused(kv.Append(ctx, k, k, client.Never()))
		refused(kv.Append(ctx, k, k, client.ReturnPrevious()))
		if put, err := kv.Put(ctx, k, k, client.IfAbsent(), client.IfAbsent()); err != nil || !put.Applied {
			t.Errorf("the same condition twice: %+v, %v", put, err)
		}
	})
}

func TestATransactionFunctionMustWaitForItsReads(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f, reading := start(t, newData()), make(chan struct{}, 100)
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			reading <- struct{}{}
			return nil, string(r.GetGet().GetKey()) == "unanswered"
		})
		kv := open(t, client.Options{}, f)
		err := kv.Transact(t.Context(), func(tx *client.Tx) error {
			tx.Put([]byte("debit"), nil)
			go tx.Get([]byte("unanswered"))
			<-reading
			return nil
		})
		if _, found, _ := kv.Get(t.Context(), []byte("debit")); found || !errors.Is(err, client.ErrRefused) {
			t.Errorf("written: %v; error: %v", found, err)
		}
	})
}

func TestATxCannotBeUsedAfterItsFunction(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var late *client.Tx
		open(t, client.Options{}, start(t, newData())).Transact(t.Context(), func(tx *client.Tx) error {
			late = tx
			return nil
		})
		if _, _, err := late.Get([]byte("k")); err == nil || !strings.Contains(err.Error(), "has returned") {
			t.Errorf("Get: %v", err)
		}
		defer func() {
			if recover() == nil {
				t.Error("Put has dropped its write in silence")
			}
		}()
		late.Put([]byte("k"), nil)
	})
}

func TestAnEmptyBoundOrALimitDeletesNothing(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		c := open(t, client.Options{}, f)
		refused := func(_ uint64, err error) {
			t.Helper()
			if !errors.Is(err, client.ErrRefused) || len(f.deletions) > 0 {
				t.Fatalf("%v after %d calls", err, len(f.deletions))
			}
		}
		refused(c.DeletePrefix(t.Context(), nil, nil))
		refused(c.DeleteBetween(t.Context(), []byte("a"), nil, nil))
		refused(c.DeleteBetween(t.Context(), nil, []byte("a"), nil))
		refused(c.DeleteFrom(t.Context(), nil, nil))
		refused(c.DeleteRange(t.Context(), client.Range{}, nil))
		refused(c.DeleteRange(t.Context(), client.Range{Prefix: []byte("a"), Limit: 10}, nil))
	})
}
