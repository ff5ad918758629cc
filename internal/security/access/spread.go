package access

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// MaxSwitch returns how long the clients of a namespace may wait for its switch to the spread layout (G7). That is at
// first half of their default timeout. It doubles twice, so that a slow cluster gets through too.
func MaxSwitch(s *pdpb.Spreading) time.Duration {
	return 5 * time.Second << min(s.GetFailedSwitches(), 2)
}

// The stages of spreading a namespace (docs/internals/spreading.md).
const (
	Copying   = pdpb.SpreadStage_SPREAD_STAGE_COPYING
	Switching = pdpb.SpreadStage_SPREAD_STAGE_SWITCHING
	Cleaning  = pdpb.SpreadStage_SPREAD_STAGE_CLEANING
)

// IsSwitching reports whether the namespace's clients must wait. The namespace may be nil.
func IsSwitching(n *pdpb.Namespace) bool { return n.GetSpreading().GetStage() == Switching }

// commitsSpread reports whether a change is the compare-and-swap that makes a namespace spread (G7).
func commitsSpread(n, old *pdpb.Namespace) bool {
	return n.Spread && n.SpreadAtMs != 0 && IsSwitching(old) &&
		proto.Equal(n.Spreading, &pdpb.Spreading{Stage: Cleaning, Attempt: old.Spreading.Attempt, Revision: old.Spreading.Revision})
}

// validateSpreading checks the namespaces whose stage a change sets, or whose restore it begins.
func validateSpreading(next, stored *pdpb.AccessPolicy) error {
	for _, n := range next.Namespaces {
		s := n.Spreading
		if s == nil || n.Removing {
			continue
		}
		old := Find(stored.Namespaces, n.Name)
		other := slices.IndexFunc(next.Namespaces, func(o *pdpb.Namespace) bool { return o != n && o.Spreading != nil && !o.Removing })
		switch {
		case proto.Equal(s, old.GetSpreading()) && n.Restoring == old.GetRestoring():
		case n.Restoring != 0:
			return fmt.Errorf("namespace %q cannot be restored and spread at once: finish the command that has begun", n.Name)
		case other >= 0:
			return fmt.Errorf("one namespace is spread at a time: first finish miructl namespace spread %s, or add --cancel to it", next.Namespaces[other].Name)
		case s.Stage < Copying || s.Stage > Cleaning || (n.Spread && s.Stage != Cleaning):
			return fmt.Errorf("namespace %q cannot enter this stage: use miructl namespace spread", n.Name)
		// Routers may already have opened the gate of an earlier revision (G8).
		case s.Stage == Switching && s.Revision != next.Revision:
			return fmt.Errorf("the switch of namespace %q must have the revision of its change: use miructl namespace spread", n.Name)
		}
	}
	return nil
}

// StageName returns the word for a stage in messages.
func StageName(stage pdpb.SpreadStage) string {
	return map[pdpb.SpreadStage]string{Copying: "copying", Switching: "switching", Cleaning: "cleaning up"}[stage]
}

func describeSpreading(n *pdpb.Namespace) string {
	if n.Spreading == nil {
		return ""
	}
	stage, _, _ := strings.Cut(StageName(n.Spreading.Stage), " ")
	return fmt.Sprintf(" spreading=%s attempt=%x", stage, n.Spreading.Attempt)
}
