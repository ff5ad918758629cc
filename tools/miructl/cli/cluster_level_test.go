package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/text/input"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestTheLevelIsShownWithItsNextStep(t *testing.T) {
	const newest = uint32(level.Newest)
	for want, status := range map[string]*pdpb.LevelStatus{
		"placement driver a:1 supports only level 1: upgrade it\nRollback: possible": nil,
		"store 2 is old: upgrade it\nRollback: possible": {
			Level: 1, NewestLevel: newest, Blockers: []*pdpb.Finding{{What: "store 2 is old", Todo: "upgrade it"}},
		},
		"raise-after is off": {Level: 1, NewestLevel: newest, RaiseInMs: uint64((input.MaxSpan - time.Hour).Milliseconds())},
		fmt.Sprintf("wait for the raise:\n  level %d: ", newest): {Level: newest - 1, NewestLevel: newest},
		"raised in 1m30s":             {Level: 1, NewestLevel: newest, RaiseInMs: 90_400},
		"Shards below this level: 3.": {Level: newest, NewestLevel: newest, ShardsBehind: 3},
		"only by restoring a backup":  {Level: newest, NewestLevel: newest},
	} {
		var out strings.Builder
		viewLevel(&pdpb.ClusterStatusResponse{PdLeader: "a:1", Level: status}).show(&out)
		if !strings.Contains(out.String(), want) {
			t.Errorf("want %q in\n%s", want, &out)
		}
	}
}
