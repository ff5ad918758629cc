// The race detector's pointer checks stop spaolacci/murmur3.
//go:build !race

package partition_test

import (
	"testing"

	"github.com/spaolacci/murmur3"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/shard/partition"
)

// Other programs find the shard of a key with this library.
func TestHashEqualsThatOfSpaolacciMurmur3(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		key := rapid.SliceOfN(rapid.Byte(), 0, 4096).Draw(t, "key")
		tagged := []byte("order/{" + rapid.StringMatching(`[^}]+`).Draw(t, "tag") + "}/items")
		for _, k := range [][]byte{key, tagged} {
			if got, want := partition.Of(k), murmur3.Sum32(partition.Tag(k)); uint32(got) != want {
				t.Fatalf("the hash of %q is %08x, and %08x by spaolacci/murmur3", k, uint32(got), want)
			}
		}
	})
}
