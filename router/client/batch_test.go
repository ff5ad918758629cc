package client_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// refuseOne answers a batch as if the key lay in a shard that does not take its part.
func (f *fake) refuseOne(r *kvpb.Request, key string, d *kvpb.ErrorDetail) *kvpb.Response {
	others := &kvpb.BatchWriteRequest{}
	for _, w := range r.GetBatchWrite().Writes {
		if string(w.GetPut().Key) != key {
			others.Writes = append(others.Writes, w)
		}
	}
	answer := &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: &kvpb.BatchWriteResponse{Applied: true}}}
	if len(others.Writes) > 0 { // a shard refuses an empty batch
		answer = f.data.Do(&kvpb.Request{Session: r.Session, Call: &kvpb.Request_BatchWrite{BatchWrite: others}})
	}
	for i, w := range r.GetBatchWrite().Writes {
		if string(w.GetPut().Key) == key {
			b := answer.GetBatchWrite()
			b.Answers = slices.Insert(b.Answers, i, &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Error{Error: d}})
		}
	}
	return answer
}

func puts(keys ...string) (ops []client.Op) {
	for _, k := range keys {
		ops = append(ops, client.PutOp([]byte(k), []byte("v")))
	}
	return ops
}

// A shard may have applied its part before the router died. A refusal of the retry resolves
// the outcome only if it comes from the log.
func TestUnknownOutcomeOfBatchStaysUnknown(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for reason, want := range map[kvpb.Reason]error{
			kvpb.Reason_REASON_NO_QUORUM:      client.ErrUnknown,
			kvpb.Reason_REASON_BUSY:           client.ErrUnknown,
			kvpb.Reason_REASON_NOT_AN_INTEGER: client.ErrRefused,
		} {
			f := start(t, newData())
			c := open(t, client.Options{}, f)
			var asked atomic.Int32
			f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
				if asked.Add(1) == 1 {
					lost := kvpb.Detail(kvpb.Reason_REASON_CONNECTION_LOST, "as the test says")
					return &kvpb.Response{Answer: &kvpb.Response_Error{Error: lost}}, true
				}
				return f.refuseOne(r, "b", kvpb.Detail(reason, "as the test says")), true
			})
			got, err := c.BatchWrite(t.Context(), puts("a", "b", "c")...)
			if !errors.Is(err, client.ErrPartial) || got[0].Err != nil || !got[2].Applied || !errors.Is(got[1].Err, want) {
				t.Errorf("%v: %v, %v, want %v", reason, got, err, want)
			}
		}
	})
}

// The retry uses the store's time if the client's clock is wrong.
func TestOnlyTheRefusedPartOfABatchIsRetried(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, o := range []client.Options{{}, {NoSession: true}} {
			for _, reason := range []kvpb.Reason{kvpb.Reason_REASON_CLOCK_SKEW, kvpb.Reason_REASON_SHUTTING_DOWN, kvpb.Reason_REASON_BUSY} {
				if o.NoSession && reason == kvpb.Reason_REASON_CLOCK_SKEW {
					continue
				}
				f := start(t, newData())
				c := open(t, o, f)
				store := uint64(time.Now().Add(time.Hour).UnixMilli())
				var asked atomic.Int32
				f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
					again := asked.Add(1) > 1
					if again && (reason != kvpb.Reason_REASON_CLOCK_SKEW || r.Session.FirstSentMs >= store) {
						return nil, false
					}
					d := kvpb.Detail(reason, "as the test says")
					d.NowMs = store
					return f.refuseOne(r, "b", d), true
				})
				got, err := c.BatchWrite(t.Context(), puts("a", "b", "c")...)
				if err != nil || f.data.Writes() != 3 || asked.Load() != 2 {
					t.Fatalf("%v: %v, applied %d writes in %d attempts", reason, err, f.data.Writes(), asked.Load())
				}
				for i, version := range []uint64{1, 3, 2} {
					if got[i].Err != nil || got[i].Version != version {
						t.Errorf("%v: write %d has version %d, %v, want %d", reason, i, got[i].Version, got[i].Err, version)
					}
				}
			}
		}
	})
}

// The batch returns on time, with an outcome for each write.
func TestABatchWaitsForABusyShardUntilItsDeadline(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		c := open(t, client.Options{Timeout: 100 * time.Millisecond}, f)
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			return f.refuseOne(r, "b", kvpb.Detail(kvpb.Reason_REASON_BUSY, "as the test says")), true
		})
		got, err := c.BatchWrite(context.Background(), puts("a", "b")...)
		if !errors.Is(err, client.ErrPartial) || errors.Is(err, client.ErrRefused) || got[0].Err != nil || !errors.Is(got[1].Err, client.ErrRefused) {
			t.Fatal(got, err)
		}
	})
}

func TestAReadOfOneMomentFailsAsAWhole(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := start(t, newData())
		f.play(func(r *kvpb.Request) (*kvpb.Response, bool) {
			response := f.data.Do(r)
			if txn := response.GetTxn(); txn != nil {
				txn.Answers[1].Is = &kvpb.TxnAnswer_Error{Error: kvpb.Detail(kvpb.Reason_REASON_BUSY, "no memory for the value")}
			}
			return response, true
		})
		for i, a := range open(t, client.Options{}, f).BatchGet(t.Context(), [][]byte{[]byte("{t}a"), []byte("{t}b")}, client.OneMoment()) {
			if !errors.Is(a.Err, client.ErrTemporary) {
				t.Errorf("key %d: %v", i, a.Err)
			}
		}
	})
}
