package vtcodec_test

import (
	"bytes"
	"testing"

	"google.golang.org/grpc/encoding"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/net/vtcodec"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Each codec decodes the other's output, so a router works with any gRPC client.
func TestInteroperatesWithTheStandardCodec(t *testing.T) {
	standard, ours := encoding.GetCodecV2("proto"), vtcodec.New()
	rapid.Check(t, func(t *rapid.T) {
		sent := &kvpb.Requests{}
		for range rapid.IntRange(0, 20).Draw(t, "requests") {
			key := rapid.SliceOfN(rapid.Byte(), 1, 64).Draw(t, "key")
			size := rapid.SampledFrom([]int{0, 1, 100, 1 << 10, 64 << 10}).Draw(t, "size")
			sent.Requests = append(sent.Requests, &kvpb.Request{
				Id: rapid.Uint64().Draw(t, "id"),
				Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{
					Key: key, Value: bytes.Repeat([]byte{7}, size),
					Condition: &kvpb.Condition{Is: &kvpb.Condition_Value{Value: key}},
				}},
			})
		}
		through(t, ours, standard, sent)
		through(t, standard, ours, sent)
		through(t, ours, ours, sent)
	})
}

// A health check is one such message.
func TestMessagesWithoutGeneratedCodeRoundTrip(t *testing.T) {
	sent, got := &healthpb.HealthCheckRequest{Service: "kv"}, &healthpb.HealthCheckRequest{}
	data, err := vtcodec.New().Marshal(sent)
	if err != nil {
		t.Fatal(err)
	}
	if err := vtcodec.New().Unmarshal(data, got); err != nil {
		t.Fatal(err)
	}
	if got.GetService() != "kv" {
		t.Fatalf("got %v", got)
	}
}

func TestGarbageIsAnError(t *testing.T) {
	err := vtcodec.New().Unmarshal(mem.BufferSlice{mem.SliceBuffer{0xff, 0xff}}, &kvpb.Requests{})
	if err == nil {
		t.Fatal("two bytes of garbage were read as a message")
	}
}

func through(t *rapid.T, from, to encoding.CodecV2, sent *kvpb.Requests) {
	data, err := from.Marshal(sent)
	if err != nil {
		t.Fatal(err)
	}
	// On a connection a message comes in pieces.
	whole := data.Materialize()
	cut := rapid.IntRange(0, len(whole)).Draw(t, "cut")
	got := &kvpb.Requests{}
	if err := to.Unmarshal(mem.BufferSlice{mem.SliceBuffer(whole[:cut]), mem.SliceBuffer(whole[cut:])}, got); err != nil {
		t.Fatal(err)
	}
	data.Free()
	if !proto.Equal(sent, got) {
		t.Fatalf("sent %v, got %v", sent, got)
	}
}

func TestABufferIsAtMostTwiceItsMessage(t *testing.T) {
	for size := 1 << 10; size <= 16<<20; size += size / 2 {
		if got := cap(*vtcodec.Buffers.Get(size)); got > 2*size {
			t.Errorf("%d bytes take %d", size, got)
		}
	}
}
