package cli

import "testing"

func TestAVariableKeepsAStandbyRunning(t *testing.T) {
	for variable, want := range map[string]bool{"": false, "true": true} {
		t.Setenv("MIRUVOR_KEEP_RUNNING", variable)
		if got, err := newStandbyFollow(&env{}).Flags().GetBool("keep-running"); got != want || err != nil {
			t.Errorf("with %q the flag is %v: %v", variable, got, err)
		}
	}
}
