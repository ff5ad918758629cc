package cli_test

import (
	"context"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func (f *fakePlacement) RaiseLevel(context.Context, *pdpb.RaiseLevelRequest) (*pdpb.RaiseLevelResponse, error) {
	if f.onRaise != nil {
		f.onRaise()
	}
	return &pdpb.RaiseLevelResponse{}, f.fails
}

func TestARaiseFailsIfTheClusterStaysBelowTheNewestLevel(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const newest = uint32(level.Newest)
		for _, c := range []struct {
			status *pdpb.LevelStatus
			code   int
			says   string
		}{
			{nil, 3, "supports only level 1"},
			{&pdpb.LevelStatus{Level: 2, NewestLevel: 2}, 3, "supports only level 2"},
			{&pdpb.LevelStatus{Level: 2, NewestLevel: newest, Blockers: []*pdpb.Finding{{What: "store 2 is old"}}}, 3, "store 2 is old"},
			{&pdpb.LevelStatus{Level: 2, NewestLevel: newest}, 3, "to a release of level 2.\nmiructl: the feature"},
			{&pdpb.LevelStatus{Level: newest, NewestLevel: newest}, 0, ""},
		} {
			pd := twoShards()
			pd.status.Level = c.status
			if got := pd.start(t).run("cluster", "level", "raise"); got.code != c.code || !strings.Contains(got.err, c.says) {
				t.Errorf("%v: exit code %d: %s", c.status, got.code, got.err)
			}
		}
	})
}

func TestARaiseToTheFloorSucceedsUnderTheFloorsRelease(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		pd := clusterOf(belowFloor, floor, floor)
		pd.placement.onRaise = func() { pd.status.Level.Level = floor }
		if got := pd.start(t).run("cluster", "level", "raise"); got.code != 0 || pd.status.Level.Level != floor {
			t.Errorf("%+v", got)
		}
	})
}
