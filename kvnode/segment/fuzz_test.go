package segment

import (
	"encoding/binary"
	"hash/crc32"
	"reflect"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
)

// FuzzHeader feeds first pages whose checksums are right and whose fields are
// nonsense: what they say survives being written again.
func FuzzHeader(f *testing.F) {
	h := header{boot: 3, sequence: 1, number: 9, inode: 1 << 40}
	h.owner.OSBoot = "00000000-0000-0000-0000-000000000000"
	page, _ := h.encode()
	f.Add(page, true)
	f.Add(page[:70], true)
	f.Add([]byte(magic), false)
	f.Fuzz(func(t *testing.T, data []byte, mended bool) {
		page := data
		if mended {
			page = make([]byte, headerBytes)
			copy(page, data)
			copy(page, magic)
			binary.LittleEndian.PutUint32(page[formatAt:], format)
			binary.LittleEndian.PutUint32(page[headerSumAt:], crc32.Checksum(page[:headerSumAt], castagnoli))
		}
		h, sum, err := decodeHeader(page)
		if err != nil {
			if mended {
				t.Fatal(err)
			}
			return
		}
		_, _ = publishedLength(page, sum) // any word at all
		written, sum := h.encode()
		again, sumAgain, err := decodeHeader(written)
		if err != nil || again != h || sumAgain != sum {
			t.Fatalf("%+v came back as %+v, %v", h, again, err)
		}
	})
}

// FuzzManifest decodes arbitrary manifests.
func FuzzManifest(f *testing.F) {
	f.Add(Manifest{Boot: 7, Sequences: []Span{{}, {Oldest: 1, Newest: 3, Reached: Mark{Number: 2, Length: 70_000}}}}.Append(nil))
	f.Add([]byte{manifestFormat, 1, 0xff, 0xff, 0xff, 0xff, 0x0f, 1, 1, 1, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := DecodeManifest(b)
		if err != nil || v.None() {
			return
		}
		if v.Boot > ident.MaxBoot {
			t.Fatalf("a boot of %d", v.Boot)
		}
		for i, s := range v.Sequences {
			if s.Oldest > s.Newest || s.Reached.Number > s.Newest {
				t.Fatalf("sequence %d: %+v", i, s)
			}
		}
		if again, err := DecodeManifest(v.Append(nil)); err != nil || !reflect.DeepEqual(again, v) {
			t.Fatalf("%+v came back as %+v, %v", v, again, err)
		}
	})
}
