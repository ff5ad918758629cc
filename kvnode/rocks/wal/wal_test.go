package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func fragment(kind byte, length int) []byte {
	body := append([]byte{kind}, bytes.Repeat([]byte{'x'}, length)...)
	header := binary.LittleEndian.AppendUint32(nil, checksum(body))
	return append(binary.LittleEndian.AppendUint16(header, uint16(length)), body...)
}

func TestRecordsAreReadUpToTheFirstDamage(t *testing.T) {
	const most = blockBytes - headerBytes
	small, first := fragment(fullFragment, 3), fragment(firstFragment, most)
	for name, c := range map[string]struct {
		parts   [][]byte
		lengths []int
		intact  int64
		ending  ending
		err     error
	}{
		"empty":           {},
		"padded block":    {[][]byte{fragment(fullFragment, most-6), make([]byte, 6), small}, []int{most - 6, 3}, blockBytes + 10, endOfFile, nil},
		"three fragments": {[][]byte{first, fragment(middleFragment, most), fragment(lastFragment, 3)}, []int{2*most + 3}, 2*blockBytes + 10, endOfFile, nil},
		"empty fragment": {
			[][]byte{fragment(fullFragment, most-7), fragment(firstFragment, 0), fragment(lastFragment, 3)},
			[]int{most - 7, 3},
			blockBytes + 10, endOfFile, nil,
		},
		"no last":        {[][]byte{first}, nil, 0, corrupt, nil},
		"no first":       {[][]byte{small, fragment(lastFragment, 3)}, []int{3}, 10, corrupt, nil},
		"torn header":    {[][]byte{small, small[:4]}, []int{3}, 10, corrupt, nil},
		"torn body":      {[][]byte{small, small[:9]}, []int{3}, 10, corrupt, nil},
		"wrong checksum": {[][]byte{small[:9], {'y'}, small}, nil, 0, corrupt, nil},
		"zeros":          {[][]byte{small, make([]byte, blockBytes-10), small}, []int{3}, 10, zeros, nil},
		"unknown type":   {parts: [][]byte{fragment(9, 3)}, err: ErrFormat},
	} {
		path := filepath.Join(t.TempDir(), "000001.log")
		if err := os.WriteFile(path, slices.Concat(c.parts...), 0o600); err != nil {
			t.Fatal(err)
		}
		var lengths []int
		intact, end, err := readRecords(path, func(record []byte) error {
			lengths = append(lengths, len(record))
			return nil
		})
		if !slices.Equal(lengths, c.lengths) || intact != c.intact || end != c.ending || !errors.Is(err, c.err) {
			t.Errorf("%s: records of %v bytes up to %d, ending %d, %v; want %v, %d, %d, %v", name, lengths, intact, end, err, c.lengths, c.intact, c.ending, c.err)
		}
	}
}

func FuzzManifestRecord(f *testing.F) {
	f.Add([]byte{tagLog, 9, tagNextFile, 12, tagNewTable, 0, 11, 99, 1, 'a', 1, 'z', 5, 5, tagEndOfTable})
	f.Add([]byte{tagNewTable, 0, 11, 99, 200})
	f.Fuzz(func(t *testing.T, record []byte) {
		if err := newManifest().apply(record); err != nil && !errors.Is(err, ErrFormat) {
			t.Fatal(err)
		}
	})
}
