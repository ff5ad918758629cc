package cluster

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/proto/metapb"
)

func TestWeightsFollowTheDisksUnlessTheyAreSet(t *testing.T) {
	disk := func(size uint64) StoreInfo { return StoreInfo{Weight: 1, CapacityBytes: size} }
	set := StoreInfo{Weight: 2, HasWeight: true, CapacityBytes: 5000}
	removed := StoreInfo{Weight: 1, CapacityBytes: 5000, State: metapb.StoreState_STORE_STATE_REMOVED}
	for _, c := range []struct {
		stores []StoreInfo
		want   string
	}{
		{nil, "[]"},
		{[]StoreInfo{disk(0), disk(0)}, "[1 1]"},
		{[]StoreInfo{disk(100), disk(200), disk(400), disk(400), disk(400), disk(0)}, "[0.25 0.5 1 1 1 1]"},
		{[]StoreInfo{disk(912), disk(1000), disk(1099)}, "[1 1 1]"},
		{[]StoreInfo{disk(1000), disk(1000), disk(1000), disk(1110), disk(1250)}, "[1 1 1 1.02 1.25]"},
		{[]StoreInfo{disk(100), set, set}, "[1 2 2]"},
		{[]StoreInfo{disk(100), removed, removed}, "[1 1 1]"},
	} {
		if got := fmt.Sprintf("%.3g", ReplicaWeights(c.stores)); got != c.want {
			t.Errorf("weights %s, want %s", got, c.want)
		}
	}
}
