package rpc_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// A failed condition is a result, not an error.
func TestConditionsAndPreviousPassThrough(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		ctx := livetest.Within(t, 10*time.Second)
		absent := &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}}
		for i, want := range []bool{true, false} {
			got, err := h.KV.Put(ctx, &kvpb.PutRequest{Key: []byte("k"), Value: []byte("v"), Condition: absent})
			if err != nil || got.Applied != want || (got.Previous != nil) == want {
				t.Fatalf("put %d: %v %v", i, got, err)
			}
		}
		sum, err := h.KV.Increment(ctx, &kvpb.IncrementRequest{Key: []byte("n"), Delta: -5})
		if err != nil || sum.Value != -5 {
			t.Fatal(sum, err)
		}
		_, err = h.KV.Increment(ctx, &kvpb.IncrementRequest{Key: []byte("k"), Delta: 1})
		if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_NOT_AN_INTEGER {
			t.Fatal(err)
		}
		gone, err := h.KV.Delete(ctx, &kvpb.DeleteRequest{Key: []byte("k"), ReturnPrevious: true})
		if err != nil || !gone.Existed || string(gone.Previous.Value) != "v" {
			t.Fatal(gone, err)
		}
	})
}

func TestLimits(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		long, big := make([]byte, 4097), make([]byte, 4<<20+1)
		put := func(r *kvpb.PutRequest) func(context.Context) error {
			return func(ctx context.Context) error { _, err := h.KV.Put(ctx, r); return err }
		}
		scan := func(r *kvpb.ScanRequest) func(context.Context) error {
			return func(ctx context.Context) error {
				s, err := h.KV.Scan(ctx, r)
				if err == nil {
					_, err = s.Recv()
				}
				return err
			}
		}
		for name, c := range map[string]struct {
			call func(context.Context) error
			want kvpb.Reason
		}{
			"no key":       {put(&kvpb.PutRequest{}), kvpb.Reason_REASON_INVALID_ARGUMENT},
			"long key":     {put(&kvpb.PutRequest{Key: long}), kvpb.Reason_REASON_TOO_LARGE},
			"big value":    {put(&kvpb.PutRequest{Key: []byte("k"), Value: big}), kvpb.Reason_REASON_TOO_LARGE},
			"no condition": {put(&kvpb.PutRequest{Key: []byte("k"), Condition: &kvpb.Condition{}}), kvpb.Reason_REASON_INVALID_ARGUMENT},
			"absent=false": {
				put(&kvpb.PutRequest{Key: []byte("k"), Condition: &kvpb.Condition{Is: &kvpb.Condition_Absent{}}}),
				kvpb.Reason_REASON_INVALID_ARGUMENT,
			},
			"big batch": {func(ctx context.Context) error {
				_, err := h.KV.BatchGet(ctx, &kvpb.BatchGetRequest{Keys: make([][]byte, 1025)})
				return err
			}, kvpb.Reason_REASON_TOO_LARGE},
			"batch with an empty key": {func(ctx context.Context) error {
				_, err := h.KV.BatchGet(ctx, &kvpb.BatchGetRequest{Keys: [][]byte{[]byte("a"), nil}})
				return err
			}, kvpb.Reason_REASON_INVALID_ARGUMENT},
			"no message has room for it": {func(ctx context.Context) error {
				// Of a field that is yet to come.
				put := &kvpb.PutRequest{Key: []byte("k")}
				const around = 24
				field := protowire.AppendTag(nil, 1000, protowire.BytesType)
				put.ProtoReflect().SetUnknown(protowire.AppendBytes(field, make([]byte, 16<<20-around)))
				_, err := h.KV.Put(ctx, put)
				return err
			}, kvpb.Reason_REASON_TOO_LARGE},
			"a batch that makes far more than it has": {func(ctx context.Context) error {
				batch := &kvpb.BatchWriteRequest{}
				for i := range 33 {
					batch.Writes = append(batch.Writes, &kvpb.Write{Is: &kvpb.Write_SetRange{SetRange: &kvpb.SetRangeRequest{
						Key: fmt.Append(nil, "{t}", i), Offset: 4<<20 - 1, Value: []byte("v"),
					}}})
				}
				_, err := h.KV.BatchWrite(ctx, batch)
				return err
			}, kvpb.Reason_REASON_TOO_LARGE},
			"prefix and start": {scan(&kvpb.ScanRequest{Prefix: []byte("a"), Start: []byte("b")}), kvpb.Reason_REASON_INVALID_ARGUMENT},
			"long prefix":      {scan(&kvpb.ScanRequest{Prefix: long}), kvpb.Reason_REASON_TOO_LARGE},
		} {
			if err := c.call(livetest.Within(t, 5*time.Second)); livetest.ReasonOf(t, err) != c.want {
				t.Errorf("%s: %v", name, err)
			}
		}
		// What is just allowed passes.
		h.Put(t, string(long[:4096]), string(big[:4<<20]))
		if got := h.Get(t, string(long[:4096])); len(got) != 4<<20 {
			t.Errorf("read %d bytes", len(got))
		}
		if h.Applied("k") != 0 {
			t.Error("a refused request reached a store")
		}
	})
}
