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
			if err := readFile(file[:i], ignore); err == nil || (i >= SignatureBytes && !errors.Is(err, errTruncated)) {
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

// sealed ends a file with its checksum.
func sealed(records string) []byte {
	b := []byte(records + "\xff")
	return binary.LittleEndian.AppendUint64(b, checksum(b))
}

const (
	template7 = "\xf2\x07\x02\x01a\x02bb"
	// These hashes have the values x and y for that template.
	packedOfTemplate7 = "\x1e\x01p" + "\x0f\x0f\x00\x00\x00\x03\x00" + "\x07\x01\x81x\x02\x81y\x02\xff"
	plainOfTemplate7  = "\x20\x01q" + "\x07\x01x\x01y"
	stringKey         = "\x00\x01k\x01v"
)

func TestAFileIsReadForAsLongAsItsRecordsAreKnown(t *testing.T) {
	const metadata = "\xf3\x02" + "abcd\x02\x09\x05\x02hi\x00" + "efgh\x00"
	for records, want := range map[string]string{
		"REDIS0015" + template7 + packedOfTemplate7 + plainOfTemplate7: "[a x][bb y][a x][bb y]",
		"REDIS0015" + packedOfTemplate7:                                "is damaged",
		"REDIS0015" + plainOfTemplate7:                                 "is damaged",
		"REDIS0015" + template7 + template7:                            "is damaged",
		"REDIS0015\xf2\x07\x00":                                        "is damaged",
		"REDIS0015\xf2\x07\x01\x01a" + packedOfTemplate7:               "[a x]is damaged",
		"REDIS0015\xf2\x07\x03\x01a\x01b\x01c" + packedOfTemplate7:     "[a x][b y]is damaged",
		"REDIS0012\x6b\x40\x43\x79\x05" + stringKey:                    "[v]",
		"REDIS0013" + metadata + stringKey:                             "[v]",
		"REDIS0016" + stringKey:                                        "[v]",
		"REDIS0016" + stringKey + "\x21":                               "[v]has a record of the unknown type 33",
		"REDIS0080\x16":                                                "has a record of the unknown type 22",
		"REDIS0016\xfa\x08aof-base\xc0\x01":                            "is an append-only file",
		"VALKEY081" + stringKey:                                        "[v]",
		"VALKEY081" + template7:                                        "has a record of the unknown type 242",
		"VALKEY081\x18":                                                "has a record of the unknown type 24",
		"VALKEY081" + metadata:                                         "was saved while slots moved",
		"VCS\x01\x01\x00\x01\x04\x22\x4d\x18":                          "is compressed by Valkey",
	} {
		var got strings.Builder
		err := readFile(sealed(records), func(e collection.Element) error {
			fmt.Fprintf(&got, "%s", e)
			return nil
		})
		if err != nil {
			got.WriteString(err.Error())
		}
		if !strings.HasPrefix(got.String(), want) || (strings.HasSuffix(want, "]") && got.String() != want) {
			t.Errorf("%q gives %s, want %s", records, &got, want)
		}
	}
}

func TestHashesWithTemplatesCanBeSkippedAndAreCoveredByTheChecksum(t *testing.T) {
	file := sealed("REDIS0016" + template7 + packedOfTemplate7 + plainOfTemplate7 + stringKey)
	f, names := NewFile(bytes.NewReader(file), int64(len(file))), ""
	for e, err := range f.Entries() {
		names += fmt.Sprint(e.Name, err)
	}
	if names != "p<nil>q<nil>k<nil>" || !f.Verified || f.NewerVersion != "REDIS0016" {
		t.Errorf("%q, %+v", names, f)
	}
	for i := range file {
		changed := bytes.Clone(file)
		changed[i] ^= 1 << (i % 8)
		if readFile(changed, ignore) == nil || readFile(file[:i], ignore) == nil {
			t.Errorf("the file is accepted with a change of byte %d, or with an end there", i)
		}
	}
}
