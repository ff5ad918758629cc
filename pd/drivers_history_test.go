package pd

import (
	"strings"
	"testing"
)

func TestDriversWithTheRecordsOfTwoClustersAreAnIssue(t *testing.T) {
	ours := member.Client(t)
	waitLeads(t, startOn(t, ours, Config{}))
	if issue := compareClusters(t.Context(), ours, member.Client(t), "pd-2"); issue.What != "" {
		t.Errorf("with the same records: %v", issue)
	}
	t.Run("with other keys", func(t *testing.T) {
		theirs := member.Client(t)
		waitLeads(t, startOn(t, theirs, Config{}))
		if issue := compareClusters(t.Context(), ours, theirs, "pd-2"); !strings.Contains(issue.Todo, "pd recover") {
			t.Errorf("the issue is %q", issue)
		}
	})
}
