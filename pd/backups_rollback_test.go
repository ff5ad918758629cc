package pd

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAChainThatEndsByARollbackRequiresActionForADay(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	for reason, kind := range map[string]string{
		"shard 1 lacks writes that the backup has, so it has been rolled back": pdpb.FindingRolledBack,
		"--exclude-namespace has changed":                                      pdpb.NoticeBackupBroken,
	} {
		b := meta.Backup{Interval: time.Second, Broken: now, BrokenBy: reason}
		got := backupIssues(b, 0, now)
		if len(got) != 1 || got[0].Kind != kind || (got[0].Todo != "") != (kind == pdpb.FindingRolledBack) {
			t.Errorf("%s: %+v", reason, got)
		}
		if got := backupIssues(b, 0, now.Add(brokenChainNotice)); len(got) > 0 {
			t.Errorf("%s, a day later: %+v", reason, got)
		}
	}
}
