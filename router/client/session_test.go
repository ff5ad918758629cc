package client_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

func TestUnknownWritesAreNotRetriedWithoutASession(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		c := open(t, client.Options{NoSession: true}, f)
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			f.data.Do(r)
			return &kvpb.Response{Answer: &kvpb.Response_Error{Error: kvpb.Detail(kvpb.Reason_REASON_CONNECTION_LOST, "to store 1")}}, true
		})
		_, err := c.Increment(context.Background(), []byte("k"), 1)
		var e *client.Error
		if !errors.Is(err, client.ErrUnknown) || errors.Is(err, client.ErrRefused) || !errors.As(err, &e) || f.data.Writes() != 1 {
			t.Fatalf("%v, applied %d times", err, f.data.Writes())
		}
	})
}

// They are retried until the outcome is known, and take effect once.
func TestUnknownWritesAreRetriedInASession(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		c := open(t, client.Options{}, f)
		var asked atomic.Int32
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			answer := f.data.Do(r)
			if asked.Add(1) < 3 {
				answer = &kvpb.Response{Answer: &kvpb.Response_Error{Error: kvpb.Detail(kvpb.Reason_REASON_LEADERSHIP_LOST, "of shard 1")}}
			}
			return answer, true
		})
		if sum, err := c.Increment(context.Background(), []byte("k"), 1); err != nil || sum != 1 || f.data.Writes() != 1 || asked.Load() != 3 {
			t.Fatalf("%d %v, applied %d times in %d attempts", sum, err, f.data.Writes(), asked.Load())
		}
	})
}

// A refused retry does not resolve the outcome of an earlier attempt.
func TestUnknownOutcomeStaysUnknown(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		c := open(t, client.Options{}, f)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		var asked atomic.Int32
		f.play(func(*kvpb.Request) (*kvpb.Response, bool) {
			reason := kvpb.Reason_REASON_BUSY
			switch asked.Add(1) {
			case 1:
				reason = kvpb.Reason_REASON_LEADERSHIP_LOST
			case 3: // so the second was refused
				cancel()
			}
			return &kvpb.Response{Answer: &kvpb.Response_Error{Error: kvpb.Detail(reason, "as the test says")}}, true
		})
		if _, err := c.Increment(ctx, []byte("k"), 1); !errors.Is(err, client.ErrUnknown) || asked.Load() < 3 {
			t.Fatalf("%v after %d attempts", err, asked.Load())
		}
	})
}

// The client adopts the store's time.
func TestAWrongClockIsCorrected(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		c := open(t, client.Options{}, f)
		store := uint64(time.Now().Add(time.Hour).UnixMilli())
		var refused atomic.Int32
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			if r.Session.FirstSentMs >= store {
				return nil, false
			}
			refused.Add(1)
			d := kvpb.Detail(kvpb.Reason_REASON_CLOCK_SKEW, "an hour")
			d.NowMs = store
			return &kvpb.Response{Answer: &kvpb.Response_Error{Error: d}}, true
		})
		for range 3 {
			if _, err := c.Increment(context.Background(), []byte("k"), 1); err != nil {
				t.Fatal(err)
			}
		}
		if f.data.Writes() != 3 || refused.Load() != 1 {
			t.Errorf("applied %d times, refused %d times", f.data.Writes(), refused.Load())
		}
	})
}

// A lagging clock can make a first attempt look expired. That must happen once, not on every
// write.
func TestAClockThatLagsIsCorrected(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		store := uint64(time.Now().Add(time.Minute).UnixMilli())
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			if r.Session.FirstSentMs >= store {
				return nil, false
			}
			d := kvpb.Detail(kvpb.Reason_REASON_SESSION_EXPIRED, "as the test says")
			d.NowMs = store
			return &kvpb.Response{Answer: &kvpb.Response_Error{Error: d}}, true
		})
		for what, write := range map[string]func(*client.Client) error{
			"a write": func(c *client.Client) error { _, err := c.Increment(t.Context(), []byte("k"), 1); return err },
			"a batch": func(c *client.Client) error {
				_, err := c.BatchWrite(t.Context(), client.PutOp([]byte("k"), []byte("1")))
				return err
			},
		} {
			c := open(t, client.Options{}, f)
			if err := write(c); !errors.Is(err, client.ErrUnknown) {
				t.Errorf("%s: %v", what, err)
			}
			if err := write(c); err != nil {
				t.Errorf("%s, the second time: %v", what, err)
			}
		}
	})
}
