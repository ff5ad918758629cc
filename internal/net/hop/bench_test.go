package hop_test

import (
	"bytes"
	"fmt"
	"testing"

	"google.golang.org/grpc/credentials/insecure"
)

// BenchmarkMessage sends a message there and back.
func BenchmarkMessage(b *testing.B) {
	for _, size := range []int{100, 4 << 10, 64 << 10, 1 << 20, 4 << 20} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			s, key := open(b, b.Context(), start(b, insecure.NewCredentials()), insecure.NewCredentials()), bytes.Repeat([]byte("k"), size)
			b.SetBytes(int64(2 * size))
			b.ReportAllocs()
			for b.Loop() {
				echo(b, s, key)
			}
		})
	}
}
