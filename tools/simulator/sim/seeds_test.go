package sim

import "testing"

// Campaigns reach these situations about once in ten thousand seeds.
func TestSeedsOfRareSituations(t *testing.T) {
	for situation, seed := range map[string]uint64{
		"the only candidate has a shorter log than its voter":        3696833818580,
		"a skewed leader looks for a successor at each quorum check": 16833381433713,
	} {
		if r := Run(seed, Options{Dir: t.TempDir()}); r.Failure != "" {
			t.Errorf("%s: %s", situation, r.Failure)
		}
	}
}
