package command

import (
	"reflect"
	"testing"

	"github.com/miruvor/miruvor/shard/internal/past"
)

func TestTheStepsOfASplitAreBoundariesOfTheFourthLevel(t *testing.T) {
	for _, kind := range []Kind{Mark, EndShard} {
		want := Command{Kind: kind, Key: []byte{}, Fence: Fence{Term: 3, Number: 200}, Number: 17, Value: []byte("split")}
		entry := want.AppendTo(AppendHeader(nil, Header{Count: 1, Level: want.Level(), Boundary: want.Boundary()}))
		h, d, err := Decode(entry)
		var got Command
		if err != nil || !d.Next(&got) || !reflect.DeepEqual(got, want) || h.Level != past.Split || !h.Boundary {
			t.Errorf("%+v came back as %+v in %+v: %v, %v", want, got, h, err, d.Err())
		}
		for _, bad := range []Command{
			{Kind: kind},
			{Kind: kind, Value: []byte("v"), Key: []byte("k")},
			{Kind: kind, Value: []byte("v"), Session: Session{Client: 1, Sequence: 1}},
			{Kind: Batch, Writes: []Command{want}},
		} {
			if bad.Validate() == nil {
				t.Errorf("%+v is valid", bad)
			}
		}
	}
}
