package vtcodec_test

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/net/vtcodec"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// BenchmarkCodec measures a message of puts, as it goes from a router to a
// store.
func BenchmarkCodec(b *testing.B) {
	for _, count := range []int{1, 32} {
		message := &kvpb.Requests{}
		for i := range count {
			message.Requests = append(message.Requests, &kvpb.Request{
				Id: uint64(i + 1), TimeoutMs: 9950,
				Target: &kvpb.Target{Shard: 7, Epoch: &metapb.Epoch{Generation: 1, Version: 1}},
				Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{
					Key: fmt.Appendf(nil, "key-%012d", i), Value: make([]byte, 100),
				}},
			})
		}
		codec := vtcodec.New()
		wire, err := codec.Marshal(message)
		if err != nil {
			b.Fatal(err)
		}
		b.Run(fmt.Sprintf("marshal/puts=%d", count), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				data, err := codec.Marshal(message)
				if err != nil {
					b.Fatal(err)
				}
				data.Free()
			}
		})
		b.Run(fmt.Sprintf("unmarshal/puts=%d", count), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := codec.Unmarshal(wire, &kvpb.Requests{}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
