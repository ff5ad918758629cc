package collection_test

import (
	"testing"

	"github.com/miruvor/miruvor/shard/collection"
)

func TestAPopIsOpenEndedOnlyWithALargeCount(t *testing.T) {
	for _, c := range []struct {
		op   collection.Op
		want bool
	}{
		{collection.Op{Code: collection.LPop}, false},
		{collection.Op{Code: collection.SPop, Ints: []int64{16}, Time: 1 << 40, Seed: 1 << 60}, false},
		{collection.Op{Code: collection.SPop, Ints: []int64{17}, Time: 1 << 40, Seed: 1 << 60}, true},
		{collection.Op{Code: collection.HSet, Ints: []int64{17}}, false},
		{collection.Op{Code: collection.LRem}, true},
	} {
		if got := collection.IsOpenEnded(collection.AppendOp(nil, &c.op)); got != c.want {
			t.Errorf("%+v: %v", c.op, got)
		}
	}
}
