package store

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestAPageHasTheSizesOfStringsAndOfCollectionsWithoutNodes(t *testing.T) {
	x := newTxnRig(t)
	x.must(fillCall("large", 500, "a"))
	x.must(fillCall("small", 3, "a"))
	for _, key := range []string{"string", "too far"} {
		x.must(&kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte(key), Value: []byte(strings.Repeat("x", 100_000))}}})
	}
	ask := &kvpb.ScanPageRequest{KeysOnly: true, WithSizes: true, MaxBytes: 4 << 10}
	page := x.must(&kvpb.Request{Call: &kvpb.Request_ScanPage{ScanPage: ask}}).GetScanPage()
	if got := page.Records; len(got) != 3 || !page.More || got[0].Size != 0 || got[1].Size < 3*64 || got[1].Size > 3*90 || got[2].Size != 100_006 {
		t.Errorf("got %v", page)
	}
}
