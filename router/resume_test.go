package router_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
)

func TestARangeDeletionWithATokenOfAnotherClusterLeavesNoKeys(t *testing.T) {
	for _, foreign := range []bool{false, true} {
		h := open(t, 4, router.Config{})
		for i := range 40 {
			h.put(t, fmt.Sprint("k", i), "v")
		}
		ask := &kvpb.DeleteRangeRequest{Prefix: []byte("k")}
		ask.PageToken = router.TokenInLastQuarter(ask, 7, "k5")
		if foreign {
			ask.PageToken = router.TokenInLastQuarter(ask, 8, "k5")
		}
		stream, err := h.kv.DeleteRange(t.Context(), ask)
		for err == nil {
			_, err = stream.Recv()
		}
		if !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
		// The cluster's own token skips the keys that it says are done.
		if left, err := h.scan(t, &kvpb.ScanRequest{}); err != nil || foreign != (len(left) == 0) {
			t.Errorf("foreign token %v: %d keys are left, %v", foreign, len(left), err)
		}
	}
}
