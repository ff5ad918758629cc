package access

import (
	"testing"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestOnlyTheCurrentSwitchCanCommit(t *testing.T) {
	policy := func(spread bool, stage pdpb.SpreadStage, revision uint64) *pdpb.AccessPolicy {
		n := &pdpb.Namespace{Name: "shop", Id: 1, Spread: spread, SpreadAtMs: 1, Spreading: &pdpb.Spreading{Stage: stage, Attempt: 1, Revision: revision}}
		return &pdpb.AccessPolicy{Revision: 9, Namespaces: []*pdpb.Namespace{n}}
	}
	two := policy(false, Copying, 5)
	two.Namespaces = append(two.Namespaces, &pdpb.Namespace{Name: "wiki", Id: 2, Spreading: &pdpb.Spreading{Stage: Copying}})
	for name, c := range map[string]struct {
		from, to *pdpb.AccessPolicy
		valid    bool
	}{
		"a switch":                      {policy(false, Copying, 5), policy(false, Switching, 9), true},
		"an aborted switch again":       {policy(false, Copying, 5), policy(false, Switching, 5), false},
		"a commit":                      {policy(false, Switching, 5), policy(true, Cleaning, 5), true},
		"a commit after the abort":      {policy(false, Copying, 5), policy(true, Cleaning, 5), false},
		"a commit of an earlier switch": {policy(false, Switching, 7), policy(true, Cleaning, 5), false},
		"a copy after the commit":       {policy(true, Cleaning, 5), policy(true, Copying, 9), false},
		"a second namespace":            {policy(false, Copying, 5), two, false},
	} {
		if err := ValidateChange(c.to, c.from); (err == nil) != c.valid {
			t.Errorf("%s: %v", name, err)
		}
	}
}
