package cli

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestTheListOfStoresHasNotesOnlyIfThereAreSome(t *testing.T) {
	for note, status := range map[string]*pdpb.StoreStatus{
		"":                                 {},
		"drained and empty":                {Drained: true},
		"weight 0 for leaders, 1m30s left": {LeaderWeight: new(0.0), LeaderWeightLeftMs: 90_000},
	} {
		var out strings.Builder
		storesView{[]storeView{viewStore(status)}}.show(&out)
		if !strings.Contains(out.String(), note) || strings.Contains(out.String(), "NOTE") != (note != "") {
			t.Errorf("want %q in:\n%s", note, out.String())
		}
	}
}
