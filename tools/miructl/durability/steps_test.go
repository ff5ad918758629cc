package durability

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// stateOf returns a cluster whose target is "RAFT.LOG WAL.SYNC". A star marks the setting that is changing.
func stateOf(t *testing.T, target string) state {
	plan := metapb.FirstPlan(nil)
	for i, value := range strings.Fields(target) {
		value, changing := strings.CutSuffix(value, "*")
		if err := pdpb.DurabilitySettings()[i].Set(plan.Target, value); err != nil {
			t.Fatal(err)
		}
		if changing {
			plan.Change = []metapb.DurabilityChange{metapb.DurabilityChange_DURABILITY_CHANGE_RAFT_LOG, metapb.DurabilityChange_DURABILITY_CHANGE_WAL_SYNC}[i]
		}
	}
	return newState(&pdpb.ClusterStatusResponse{Durability: plan, Level: &pdpb.LevelStatus{Level: uint32(level.MajoritySync)}}, nil)
}

func TestEachStateHasASafeStepToEachMode(t *testing.T) {
	// The steps to default, fast and disk. A dash means that there is none, or none yet.
	for from, want := range map[string]string{
		"memory always":    "- interval! disk",
		"memory interval":  "always - disk",
		"memory never":     "always - disk",
		"disk interval":    "always memory! -",
		"disk always":      "memory interval! interval",
		"memory always*":   "- interval! -",
		"memory interval*": "always - -",
		"disk always*":     "- interval! interval",
		"disk interval*":   "always - -",
		"memory* always":   "- - disk",
		"memory* interval": "- - disk",
		"disk* always":     "memory memory! -",
		"disk* interval":   "- memory! -",
	} {
		var got []string
		for _, mode := range []metapb.DurabilityMode{metapb.DurabilityDefault, metapb.DurabilityFast, metapb.DurabilityDisk} {
			switch next := stateOf(t, from).nextStep(mode); {
			case next == nil:
				got = append(got, "-")
			case next.Confirmed:
				got = append(got, next.Value+"!")
			default:
				got = append(got, next.Value)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("from %s: got %s, want %s", from, got, want)
		}
	}
}

func TestLeavingTheDisksBeforeTheRaiseNeedsAConfirmation(t *testing.T) {
	s := stateOf(t, "disk interval")
	if risk := s.riskOf(metapb.DurabilityDefault); risk != "" {
		t.Errorf("after the raise: %s", risk)
	}
	s.status.Level.Level--
	if risk := s.riskOf(metapb.DurabilityDefault); !strings.Contains(risk, fmt.Sprint("level ", level.MajoritySync)) {
		t.Errorf("before the raise: %q", risk)
	}
}
