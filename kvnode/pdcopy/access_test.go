package pdcopy_test

import (
	"testing"

	"github.com/miruvor/miruvor/kvnode/pdcopy"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestTheRevisionOfTheAccessPolicySurvivesARestart(t *testing.T) {
	c, dir := saved(t)
	if got := pdcopy.AccessRevision(open(dir).Latest()); got != 0 {
		t.Errorf("a copy without a policy has revision %d", got)
	}
	policy := []byte(`{"revision": "11", "fieldOfALaterRelease": true}`)
	apply(t, c, &pdpb.RecordsCopy{Term: 1, Version: 6, Since: 5, Records: map[string][]byte{"/miruvor/access": policy}})
	if got := pdcopy.AccessRevision(open(dir).Latest()); got != 11 {
		t.Errorf("the copy has revision %d, and should have 11", got)
	}
}
