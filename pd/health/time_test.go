package health

import (
	"strings"
	"testing"
)

func TestAShardThatIsAheadIsAnIssueThatNamesTheReset(t *testing.T) {
	w := formed(t)
	w.wants(len(w.check().findTimeAhead()), 0)
	for aheadS, namesReset := range map[uint64]bool{419: false, 420: true} {
		leader := running(1, 1, 1, 1)
		leader.TimeAheadS = aheadS
		w.report(1, false, leader)
		var found []Issue
		for _, issue := range w.check().findAll() {
			if strings.Contains(issue.What, "the time of 1 shard is") {
				found = append(found, issue)
			}
		}
		if len(found) != 1 || strings.Contains(found[0].Todo, "`miructl cluster reset-time`") != namesReset {
			t.Errorf("%d s ahead: got %v, want one issue, with the command: %v", aheadS, found, namesReset)
		}
	}
}
