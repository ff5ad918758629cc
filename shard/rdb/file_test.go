package rdb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/collection"
)

// The tests of package importer compare the files of real servers with what those servers hold.

// fileWith returns a file with the body of a payload under the key "k", and then the string "last".
func fileWith(body string) []byte {
	signature := "REDIS0014"
	if format(body[0]) == valkeyHashExpiry {
		signature = "VALKEY080"
	}
	b := []byte(signature + body[:1] + "\x01k" + body[1:] + "\x00\x01z\x04last\xff")
	return binary.LittleEndian.AppendUint64(b, checksum(b))
}

var errEnough = errors.New("enough")

func readFile(b []byte, each func(collection.Element) error) error {
	f := NewFile(bytes.NewReader(b), int64(len(b)))
	for e, err := range f.Entries() {
		if err == nil && e.Kind == Key {
			err = f.ReadValue(each)
		}
		if err != nil && !errors.Is(err, errEnough) {
			return err
		}
	}
	return nil
}

func ignore(collection.Element) error { return nil }

func TestAFileGoesOnAfterAValueThatIsGivenUp(t *testing.T) {
	for _, body := range recordedBodies(t) {
		var firsts []string
		err := readFile(fileWith(body), func(e collection.Element) error {
			firsts = append(firsts, string(e[0]))
			return errEnough
		})
		if err != nil || len(firsts) != 2 || firsts[1] != "last" {
			t.Errorf("%q: %q, %v", body, firsts, err)
		}
	}
}

func TestAFileWithAMissingOrChangedByteIsRefused(t *testing.T) {
	for _, body := range recordedBodies(t) {
		file := fileWith(body)
		if err := readFile(file, ignore); err != nil {
			t.Fatalf("%q: %v", file, err)
		}
		for i := range file {
			if err := readFile(file[:i], ignore); err == nil || (i >= signatureBytes && !errors.Is(err, errTruncated)) {
				t.Fatalf("%d bytes of %q: %v", i, file, err)
			}
			changed := bytes.Clone(file)
			changed[i] ^= 1 << (i % 8)
			if readFile(changed, ignore) == nil {
				t.Fatalf("%q is accepted with a change of byte %d", file, i)
			}
		}
	}
}

func TestTheValuesOfOldServersAreRead(t *testing.T) {
	for body, want := range map[string]string{
		"\x09\x0e\x02\x01a\x01\x02b..\x01c\x01\x00d\xff":                        "[a b][c d][last]",
		"\x0a\x10\x10\x00\x00\x00\x0d\x00\x00\x00\x02\x00\x00\x01a\x03\xf8\xff": "[a][7][last]",
		// The length of this stream is too high.
		"\x0f\x01\x10" + id11 + oneEntry + "\x02\x01\x01\x00": "[stream 1-1 2 0-0][entry 1-1 a b][last]",
	} {
		var got strings.Builder
		err := readFile(fileWith(body), func(e collection.Element) error {
			fmt.Fprintf(&got, "%s", e)
			return nil
		})
		if err != nil || got.String() != want {
			t.Errorf("%q: %s, %v", body, &got, err)
		}
	}
}

func TestAHugeKeyOfAFileIsNotHeldInMemory(t *testing.T) {
	const elements = 4000
	value := make([]byte, 10<<10)
	list := appendLength([]byte{byte(plainList)}, elements)
	var nodes nodeWriter
	for seq := range uint64(elements) {
		list = appendString(list, value)
		nodes.add(collection.StreamID{Ms: 1, Seq: seq}, [][]byte{nil, value})
	}
	nodes.closeNode()
	stream := append(appendLength(nodes.closed.appendTo([]byte{byte(plainStream)}), elements), 2, 0, 0)
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	for _, file := range [][]byte{fileWith(string(list)), fileWith(string(stream))} {
		before, grown, seen := heap(), int64(0), 0
		err := readFile(file, func(collection.Element) error {
			seen++
			if seen%1000 == 0 {
				grown = max(grown, heap()-before)
			}
			return nil
		})
		if err != nil || seen <= elements || grown > 8*windowBytes {
			t.Errorf("%d elements took %d KiB: %v", seen, grown>>10, err)
		}
	}
}
