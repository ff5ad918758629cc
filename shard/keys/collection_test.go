package keys

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/miruvor/miruvor/shard/collection"
)

func TestAHeadKeepsItsTypeAndID(t *testing.T) {
	want := Record{Value: []byte("body"), Version: 9, Expiry: 300, Collection: 7, Type: collection.Stream}
	encoded := AppendRecord([]byte("before"), want)[len("before"):]
	if got, err := ParseRecord(encoded); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v: %v", got, err)
	}
	for n := range len(encoded) - len(want.Value) {
		if got, err := ParseRecord(encoded[:n]); err == nil {
			t.Errorf("its first %d bytes are read as %+v", n, got)
		}
	}
}

// The bytes belong to level 7.
func TestTheChangeOfACollectionHasItsTypeAndOpAndNoValue(t *testing.T) {
	c := Change{Key: []byte("k"), Value: []byte("head"), Length: 4, Cause: 28, Type: collection.List, Op: collection.RPush}
	if got := AppendChange(nil, &c, MaxStoredValue); string(got) != "\x1c\x08\x04\x51\x01k" {
		t.Errorf("it is encoded as %q", got)
	}
}

func TestGarbageIsOrderedByAgeAndNamesItsCollection(t *testing.T) {
	older, newer, node := GarbageKey(255, 0xffff_ffff, 9), GarbageKey(256, 3, 7), NodeKey(3, 7, 2)
	if bytes.Compare(older[:], newer[:]) >= 0 {
		t.Errorf("%x is not below %x", older, newer)
	}
	for _, k := range []TreeKey{newer, node} {
		if hash, id := k.Owner(); hash != 3 || id != 7 {
			t.Errorf("%x belongs to %x and %d", k, hash, id)
		}
	}
	want := GarbageList{SinceMs: 5, Numbers: []uint64{2, 300}}
	encoded := AppendGarbage(nil, want)
	if got, err := ParseGarbage(encoded); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v: %v", got, err)
	}
	if got, err := ParseGarbage(encoded[:len(encoded)-1]); err == nil {
		t.Errorf("a truncated list is read as %+v", got)
	}
}
