package snapshot

import (
	"bytes"
	"hash/crc32"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

// FuzzHeader reads what a store may send as the beginning of a snapshot.
func FuzzHeader(f *testing.F) {
	h := asked(9, 4)
	w := h.wire()
	whole, err := proto.Marshal(w)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(whole)
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		w := &peerpb.SnapshotHeader{}
		if w.UnmarshalVT(data) != nil {
			return
		}
		h, err := readHeader(from.Store(), w)
		if err != nil {
			return
		}
		if h.From.Store() != from.Store() || h.Message.Snapshot.Metadata.Index == 0 {
			t.Fatalf("it was let in: %+v", h)
		}
		again := h.wire()
		if _, err := readHeader(from.Store(), again); err != nil {
			t.Fatalf("what was read cannot be read again: %v", err)
		}
	})
}

// FuzzChunks sends chunks whose checksums are right: what is staged is what
// came, or the stage makes no space.
func FuzzChunks(f *testing.F) {
	pairs := appendPair(appendPair(nil, []byte("a"), []byte("1")), []byte("b"), nil)
	f.Add(pairs, uint16(5), int8(0))
	f.Add(append(pairs, pairs...), uint16(100), int8(0))
	f.Add(pairs, uint16(100), int8(-1))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 'k'}, uint16(100), int8(0))
	f.Fuzz(func(t *testing.T, pairs []byte, cut uint16, wrong int8) {
		e := mem.New(mem.Options{})
		stage, err := Begin(e, asked(9, 4))
		if err != nil {
			t.Fatal(err)
		}
		defer stage.Abort()
		at := min(int(cut), len(pairs))
		for _, part := range [][]byte{pairs[:at], pairs[at:]} {
			if stage.Take(&peerpb.SnapshotChunk{Pairs: part, Sum: crc32.Checksum(part, castagnoli)}) != nil {
				return
			}
		}
		end := proto.CloneOf(&stage.total)
		end.Pairs += uint64(wrong)
		if err := stage.Take(&peerpb.SnapshotChunk{End: end}); (err == nil) != (wrong == 0) {
			t.Fatalf("an end that is wrong by %d pairs: %v", wrong, err)
		}
		space, err := stage.Finish()
		if (err == nil) != (wrong == 0) {
			t.Fatalf("the end was wrong by %d pairs, and the stage finished with %v", wrong, err)
		}
		if err != nil {
			return
		}
		view, err := e.View(space)
		if err != nil {
			t.Fatal(err)
		}
		defer view.Release()
		it, err := view.Iterate(nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer it.Close()
		rest := pairs
		for ok := it.First(); ok; ok = it.Next() {
			key, value, after, err := cutPair(rest)
			if err != nil || !bytes.Equal(key, it.Key()) || !bytes.Equal(value, it.Value()) {
				t.Fatalf("%q=%q was staged for %q=%q (%v)", it.Key(), it.Value(), key, value, err)
			}
			rest = after
		}
		if len(rest) > 0 {
			t.Fatalf("%d bytes of pairs are not there", len(rest))
		}
	})
}
