package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	tea "charm.land/bubbletea/v2"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestWatchShowsEverythingInASmallWindow(t *testing.T) {
	long := strings.Repeat("a long explanation ", 10)
	seen := &frame{
		status: &pdpb.ClusterStatusResponse{Findings: []string{long + "ACTION"}},
		ops:    &pdpb.ListOperatorsResponse{Running: []*pdpb.Operator{{Why: long + "REASON"}}},
		stores: []*pdpb.StoreStatus{{Store: &metapb.Store{Id: 1, State: metapb.StoreState_STORE_STATE_REMOVED}}},
	}
	for id := range uint64(30) {
		seen.stores = append(seen.stores, &pdpb.StoreStatus{Replicas: 200, Store: &metapb.Store{
			Id: id + 2, Addr: fmt.Sprintf("store-%d.miruvor.example:7610", id), State: metapb.StoreState_STORE_STATE_DISCONNECTED,
		}})
	}
	for _, width := range []int{80, 100, 140} {
		screen := new(watchScreen)
		shows := func(wants ...string) {
			t.Helper()
			view := screen.text()
			if !fits(view, width) || strings.Count(view, "\n") >= 24 || strings.Contains(view, "removed") {
				t.Errorf("exceeds %d x 24, or lists a removed store:\n%s", width, view)
			}
			for _, want := range wants {
				if !strings.Contains(view, want) {
					t.Errorf("%d columns: no %q in\n%s", width, want, view)
				}
			}
		}
		screen.Update(tea.WindowSizeMsg{Width: width, Height: 24})
		screen.Update(seen)
		shows("ACTION", "READS/S  WRITES/S  FREE")
		for range 100 {
			screen.Update(tea.KeyPressMsg{Code: tea.KeyDown})
		}
		shows("REASON")
		screen.Update(&frame{err: errors.New(long + "REMEDY")})
		shows("REMEDY")
	}
}
