package store

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/write"
)

const chunkedLength = 400_000

// letterCall fills a large string with one letter.
func letterCall(kind command.Kind, key, letter string) *kvpb.Request {
	w := write.Write{Op: kind, Key: []byte(key), Value: bytes.Repeat([]byte(letter), chunkedLength)}
	return w.Request()
}

// letterOf returns the letter that fills a value.
func letterOf(value []byte) string {
	if len(value) != chunkedLength || bytes.Count(value, value[:1]) != chunkedLength {
		return fmt.Sprint(len(value), " bytes")
	}
	return string(value[:1])
}

func TestAChunkedStringThatWritesOvertakeIsReadAtOneVersion(t *testing.T) {
	fetch := &kvpb.Request{Call: &kvpb.Request_Fetch{Fetch: &kvpb.FetchRequest{Keys: [][]byte{[]byte("s")}}}}
	for _, read := range []*kvpb.Request{getCall("s"), fetch} {
		for want, writes := range map[string][]*kvpb.Request{
			"a":       nil,
			"b":       {letterCall(command.SetRange, "s", "b")},
			"c":       {letterCall(command.SetRange, "s", "b"), letterCall(command.SetRange, "s", "c")},
			"d":       {letterCall(command.Put, "s", "d")},
			"0 bytes": {deleteCall("s")},
		} {
			x := newTxnRig(t)
			x.must(letterCall(command.SetRange, "s", "a"))
			x.overtake(writes...)
			response := x.must(read)
			got := response.GetGet()
			if read == fetch {
				got = response.GetFetch().Records[0]
			}
			if letterOf(got.Value) != want || got.Type != kvpb.ValueType_VALUE_TYPE_STRING || int(got.Length) != len(got.Value) {
				t.Errorf("%v: got %s of type %v and length %d, want %s", read, letterOf(got.Value), got.Type, got.Length, want)
			}
		}
	}
}

func TestScansShowChunkedStringsAsValues(t *testing.T) {
	x := newTxnRig(t)
	for i, key := range []string{"a", "b", "c", "d"} {
		x.must(letterCall([]command.Kind{command.Put, command.SetRange}[i%2], key, key))
	}
	index := x.cut(7)
	x.must(letterCall(command.SetRange, "b", "x"))
	page := func(r *kvpb.ScanPageRequest) *kvpb.Request {
		return &kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: r}}
	}
	for want, call := range map[string]*kvpb.Request{
		"abcd": pinPageCall(7, index),
		"axcd": page(&kvpb.ScanPageRequest{WithTypes: true, WithHeads: true}),
		"xc":   pageCall("b", "d"),
		"dcx":  page(&kvpb.ScanPageRequest{Start: []byte("b"), Reverse: true}),
	} {
		got, response := "", x.must(call)
		for _, r := range append(response.GetScanPage().GetRecords(), response.GetPinPage().GetRecords()...) {
			got += letterOf(r.Value)
		}
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	for _, r := range x.must(page(&kvpb.ScanPageRequest{KeysOnly: true, WithSizes: true})).GetScanPage().Records {
		if r.Size != 1+chunkedLength || r.Type != kvpb.ValueType_VALUE_TYPE_STRING {
			t.Errorf("got %v", r)
		}
	}
}

func TestOnlyAJobGetsTheChunksOfAString(t *testing.T) {
	for _, kind := range []command.Kind{command.Put, command.SetRange} {
		x := newTxnRig(t)
		x.must(letterCall(kind, "s", "a"))
		get := func(withChunks bool) *kvpb.GetResponse {
			return x.must(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte("s"), WithHead: true, WithChunks: withChunks}}}).GetGet()
		}
		if whole, head := get(false), get(true); letterOf(whole.Value) != "a" || collection.ChunkedLen(head.Value) != chunkedLength {
			t.Errorf("the value is %s, and the head has %d bytes", letterOf(whole.Value), len(head.Value))
		}
		nodes := x.must(fetchNodesCall("s", 3, nil, 0)).GetFetchNodes().Nodes
		if len(nodes) != 1 || bytes.Count(nodes[0].Data, []byte("a")) != collection.ChunkBytes {
			t.Errorf("got %d nodes, want one chunk", len(nodes))
		}
		if nodes := x.must(fetchNodesCall("s", 999, nil, 0)).GetFetchNodes().Nodes; len(nodes) > 0 {
			t.Error("got a chunk beyond the end")
		}
	}
}

func TestALargeStringGetsChunksAtItsFirstEditAfterTheRaise(t *testing.T) {
	x := newRigAt(t, level.First, 1)
	w := write.Write{Op: command.Put, Key: []byte("s"), Condition: &kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}, OmitValue: true}}
	x.logBelowFloor(putCall("s", strings.Repeat("a", chunkedLength)))
	x.rise()
	if stored(t, x.handle().view, keys.Nodes) > 0 {
		t.Error("the shard has stored chunks below their level")
	}
	edit := write.Write{Op: command.SetRange, Key: w.Key, Number: 9, Value: []byte("a")}
	x.must(edit.Request())
	if letterOf(x.must(getCall("s")).GetGet().Value) != "a" || stored(t, x.handle().view, keys.Nodes) == 0 {
		t.Error("the string has changed, or has no chunks")
	}
	if got := x.must(w.Request()).GetPut().Previous; !got.ValueOmitted || got.Value != nil {
		t.Errorf("a failing put returns %d bytes", len(got.Value))
	}
}
