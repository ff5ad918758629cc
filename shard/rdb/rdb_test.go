package rdb

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/collection"
)

// The tests of package commands compare values with those of real servers, and record the payloads in testdata.

const testLimit = 64 << 10

// Redis 8.8 wrote these bodies after XNACK, and after XADD IDMP.
const (
	id11     = "\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x01"
	oneEntry = "\x1d\x1d\x00\x00\x00\n\x00\x01\x01\x00\x01\x01\x01\x81a\x02\x00\x01\x02\x01\x00\x01\x00\x01\x81b\x02\x04\x01\xff"
	released = "\x1b\x01\x10" + id11 + oneEntry + "\x01\x01\x01\x01\x01\x00\x00\x01\x01\x01g\x01\x01\x01\x01" + id11 +
		"\x00\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01c$\x1c\xab\xce\xa2\x01\x00\x00$\x1c\xab\xce\xa2\x01\x00\x00\x00\x01" + id11 + "@d@d\x00\x00\x00"
	ms         = "\x00\x00\x01\xa2\xce\xab\x1c%"
	idempotent = "\x1b\x01\x10" + ms + "\x00\x00\x00\x00\x00\x00\x00\x00" + oneEntry + "\x01\x81" + ms + "\x00\x81" + ms +
		"\x00\x00\x00\x01\x00@d@d\x01\x01p\x01\x01q\x81" + ms + "\x00\x01\x00"
)

func free(int) error { return nil }

func decodeBody(body string, charge Charge) (Value, error) {
	return Decode(appendFooter([]byte(body), redis26), testLimit, charge)
}

func recordedBodies(t testing.TB) []string {
	bodies := append([]string{released, idempotent}, hashesWithTemplates()...)
	files, _ := filepath.Glob("testdata/*.json")
	if len(files) == 0 {
		t.Fatal("testdata has no payloads")
	}
	for _, file := range files {
		var payloads map[string][]byte
		text, _ := os.ReadFile(file)
		if err := json.Unmarshal(text, &payloads); err != nil {
			t.Fatal(err)
		}
		for payload := range maps.Values(payloads) {
			body, _, _ := cutFooter(payload)
			bodies = append(bodies, string(body))
		}
	}
	slices.Sort(bodies)
	return slices.Compact(bodies)
}

func TestStreamsOfRedis8KeepTheirEntries(t *testing.T) {
	for body, want := range map[string]string{
		released:   `["consumer" "g" "" "0" "-1"] ["pending" "g" "1-1" "" "0" "1"]]`,
		idempotent: `["entry" "1798763650085-0" "a" "b"]]`,
	} {
		v, err := decodeBody(body, free)
		if got := fmt.Sprintf("%q", slices.Collect(v.elements())); err != nil || !strings.HasSuffix(got, want) {
			t.Errorf("got %s, %v", got, err)
		}
	}
}

func TestAnInconsistentStreamIsRefused(t *testing.T) {
	const (
		node     = "\x10" + id11 + oneEntry
		entries  = "\x01" + node + "\x01\x01\x01"
		group    = "\x01g\x01\x01"
		pending  = "\x01" + id11 + ms + "\x01"
		consumer = "\x01c" + ms
	)
	for name, body := range map[string]string{
		"valid":             entries + "\x01" + group + pending + "\x01" + consumer + "\x01" + id11,
		"no owner":          entries + "\x01" + group + pending + "\x00",
		"not pending":       entries + "\x01" + group + "\x00\x01" + consumer + "\x01" + id11,
		"repeated consumer": entries + "\x01" + group + "\x00\x02" + consumer + "\x00" + consumer + "\x00",
		"repeated group":    entries + "\x02" + group + "\x00\x00" + group + "\x00\x00",
		"IDs do not ascend": "\x02" + node + node + "\x02\x01\x01\x00",
		"low last ID":       "\x01" + node + "\x01\x01\x00\x00",
		"wrong length":      "\x01" + node + "\x02\x01\x01\x00",
	} {
		v, err := decodeBody("\x0f"+body, free)
		if _, loaded := throughAKey(t, v); (err == nil && loaded) != (name == "valid") {
			t.Errorf("%s: %v, loaded: %v", name, err, loaded)
		}
	}
}

func TestALargeHashIsLoadedInItsStoredOrder(t *testing.T) {
	const fields = 5000
	body := appendLength([]byte{byte(plainHash)}, fields)
	for i := range int64(fields) {
		body = appendString(appendString(body, decimal(i)), decimal(-i))
	}
	v, err := decodeBody(string(body), free)
	if stored, _ := throughAKey(t, v); err != nil || v.count() != fields || !slices.EqualFunc(v.Pieces, stored.Pieces, bytes.Equal) {
		t.Errorf("the pieces differ from those of Dump: %v", err)
	}
}

func TestOnlyAWholeBodyIsRead(t *testing.T) {
	for _, body := range recordedBodies(t) {
		for n := range len(body) + 2 {
			if _, err := decodeBody((body + "\x00")[:n], free); (err == nil) != (n == len(body)) {
				t.Fatalf("%d of the %d bytes of %q: %v", n, len(body), body, err)
			}
		}
	}
}

func TestAFormatThatTheOtherServerNumberedIsRefused(t *testing.T) {
	const at = "\x01\x00\x00\x00\x00\x00\x00\x00"
	for body, own := range map[string]uint16{"\x16\x01\x01f\x01v" + at: valkey9, "\x18" + at + "\x01\x01\x01f\x01v": redis74} {
		for _, version := range []uint16{redis74, valkey9} {
			if _, err := Decode(appendFooter([]byte(body), version), testLimit, free); (err == nil) != (version == own) {
				t.Errorf("format %d of version %d: %v", body[0], version, err)
			}
		}
	}
}

func TestAPayloadCannotExpandBeyondItsLimit(t *testing.T) {
	const huge = "\x81\x7f\xff\xff\xff\xff\xff\xff\xff"
	length := func(n uint64) string { return string(appendLength(nil, n)) }
	var nodes nodeWriter
	for seq := range uint64(nodeEntries) {
		nodes.add(collection.StreamID{Ms: 1, Seq: seq}, [][]byte{make([]byte, testLimit/4), nil})
	}
	nodes.closeNode()
	for name, c := range map[string]struct {
		body string
		want error
	}{
		"length":         {"\x00" + huge, errMalformed},
		"count":          {"\x01" + huge + "\x00", errMalformed},
		"announced size": {"\x00\xc3\x02" + huge + "\x00v", errMalformed},
		"hidden size":    {"\x00\xc3\x05\x02\x00v\xe0\xff\x00", errMalformed},
		"compression":    {"\x00\xc3" + length(30002) + length(2640001) + "\x00v" + strings.Repeat("\xe0\xff\x00", 10000), ErrTooLarge},
		"empty elements": {"\x01" + length(testLimit) + strings.Repeat("\x00", testLimit), ErrTooLarge},
		"shared fields":  {string(nodes.closed.appendTo([]byte{byte(plainStream)})) + length(nodeEntries) + "\x02\x00\x00", ErrTooLarge},
	} {
		charged := 0
		_, err := decodeBody(c.body, func(n int) error { charged += n; return nil })
		if !errors.Is(err, c.want) || charged > 4*testLimit {
			t.Errorf("%s: %v, after a charge of %d bytes", name, err, charged)
		}
	}
}

// The target computes the checksum, which would otherwise stop nearly every input.
func FuzzRestoredValuesSurviveDumpAndRestore(f *testing.F) {
	for _, body := range recordedBodies(f) {
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body string) {
		v, err := decodeBody(body, free)
		if err != nil {
			return
		}
		first, ok := throughAKey(t, v)
		if !ok {
			return
		}
		payload, err := Encode(first, free)
		if err != nil {
			t.Fatal(err)
		}
		if v, err = Decode(payload, 16*testLimit, free); err != nil {
			t.Fatalf("%q: %v", payload, err)
		}
		if second, _ := throughAKey(t, v); !bytes.Equal(first.String, second.String) || !slices.EqualFunc(first.Pieces, second.Pieces, bytes.Equal) {
			t.Fatalf("%q became %q", first, second)
		}
	})
}

type nodeMap map[uint64][]byte

func (m nodeMap) Node(id uint64) ([]byte, error) { return m[id], nil }

// throughAKey loads and dumps a value as a shard does. It reports false if the load is refused.
func throughAKey(t *testing.T, v Value) (Value, bool) {
	if v.Type == collection.String {
		return v, true
	}
	nodes := nodeMap{}
	stored := collection.Stored{Nodes: nodes, Type: v.Type}
	run := func(op collection.Op) collection.Result {
		result, err := collection.Run(&op, stored)
		if err != nil {
			t.Fatal(err)
		}
		return result
	}
	for _, piece := range v.Pieces {
		result := run(collection.LoadOp(piece))
		if result.Refused != 0 {
			return Value{}, false
		}
		stored.Exists, stored.Body = true, result.Body
		for _, node := range result.Written {
			nodes[node.Number] = node.Data
		}
	}
	if err := collection.Check(stored, func(uint64) {}); err != nil {
		t.Fatal(err)
	}
	v.Pieces = nil
	for read := (collection.Extent{}); !read.Last; {
		piece := run(collection.DumpOp(read.End)).Reply.Decode().Bytes
		v.Pieces, read = append(v.Pieces, piece), collection.ExtentOf(piece)
	}
	return v, true
}
