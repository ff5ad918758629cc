package rdb

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"github.com/miruvor/miruvor/shard/collection"
)

func TestALongStringIsABitmapWithOrWithoutCompression(t *testing.T) {
	value := make([]byte, collection.MaxValue+300_001)
	for at, gap := 3, 1; at < len(value); at, gap = at+gap, gap+gap/9+1 {
		value[at] = byte(gap) | 1
	}
	copy(value[bitmapStepBytes-3000:], bytes.Repeat([]byte("dense"), 2000))
	want := collection.Piece{Type: collection.Bitmap, Last: true, Elements: []collection.Element{collection.Patch{At: len(value)}.Element()}}
	for p := range (collection.Patch{Data: value}).Pages() {
		want.Elements = append(want.Elements, p.Element())
	}
	bitmap := Value{Type: collection.Bitmap, Pieces: [][]byte{collection.AppendPiece(nil, &want)}}
	compressed, _ := Encode(bitmap, free)
	plain, _ := Encode(Value{String: value}, free)
	if len(compressed) > len(value)/50 {
		t.Errorf("the payload has %d bytes", len(compressed))
	}
	for _, payload := range [][]byte{compressed, plain} {
		if got, err := Decode(payload, 1<<20, free); err != nil || !reflect.DeepEqual(got, bitmap) {
			t.Errorf("a payload of %d bytes gives another %s: %v", len(payload), got.Type, err)
		}
		body, _, _ := cutFooter(payload)
		if _, err := Decode(appendFooter(bytes.Clone(body[:len(body)-1]), redis26), 1<<20, free); err == nil {
			t.Error("a cut payload is accepted")
		}
		var read []collection.Element
		err := readFile(fileWith(string(body)), func(e collection.Element) error {
			read = append(read, e)
			return nil
		})
		if err != nil || fmt.Sprintf("%q", read) != fmt.Sprintf("%q", append(want.Elements, collection.Element{[]byte("last")})) {
			t.Errorf("a file gives %d other elements: %v", len(read), err)
		}
	}
}
