package scan

import (
	"bytes"
	"math"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

func TestTheHashOfATokenLiesInItsShard(t *testing.T) {
	for _, shard := range []partition.Range{{Last: math.MaxUint32}, {First: 5, Last: 5}, {First: 1 << 20, Last: 2<<20 - 1}} {
		for _, cluster := range []ident.ClusterID{0, 1, 1 << 20, math.MaxUint64} {
			if hash := resumeHash(cluster, shard); !shard.Contains(hash) {
				t.Errorf("cluster %v: %v is outside %v", cluster, hash, shard)
			}
		}
	}
}

func TestATruncatedTokenNeverLeadsOutOfTheRange(t *testing.T) {
	prefix, key := []byte("user/"), []byte("user/42")
	for n := range len(key) + 1 {
		scan, sweep := &kvpb.ScanRequest{Prefix: prefix}, &kvpb.DeleteRangeRequest{Prefix: prefix}
		scan.PageToken, sweep.PageToken = scanToken(scan, key[:n]), deleteToken(sweep, 7, key[:n])
		_, scanned := lastKey(scan)
		_, _, swept := deletedTo(sweep)
		if inside := n >= len(prefix); inside != (scanned == nil) || inside != (swept == nil) {
			t.Errorf("position %q: scan %v, deletion %v", key[:n], scanned, swept)
		}
	}
}

// Whatever comes as a token is a position of this very call or is refused.
func FuzzPageTokens(f *testing.F) {
	f.Add([]byte("a"), []byte("z"), true, scanToken(&kvpb.ScanRequest{Start: []byte("a"), End: []byte("z"), Reverse: true}, []byte("k")))
	f.Add([]byte(""), []byte(""), false, deleteToken(&kvpb.DeleteRangeRequest{}, 7, []byte("k")))
	f.Add([]byte("p"), []byte(""), false, []byte{1, 2, 3})
	f.Fuzz(func(t *testing.T, start, end []byte, reverse bool, token []byte) {
		scan := &kvpb.ScanRequest{Start: start, End: end, Reverse: reverse, PageToken: token}
		if last, d := lastKey(scan); d == nil && !bytes.Equal(scanToken(scan, last), token) {
			t.Fatalf("%x is read as %q", token, last)
		}
		sweep := &kvpb.DeleteRangeRequest{Start: start, End: end, PageToken: token}
		if hash, key, d := deletedTo(sweep); d == nil && !bytes.Equal(deleteToken(sweep, hash, key), token) {
			t.Fatalf("%x is read as %d, %q", token, hash, key)
		}
	})
}
