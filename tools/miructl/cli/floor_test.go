package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

const (
	floor      = uint32(level.Oldest)
	belowFloor = floor - 1
	stopAll    = "stop all processes, install this release everywhere"
)

// clusterOf returns a cluster at a level, with the newest levels of its placement driver and its router.
func clusterOf(reached, driver, router uint32) *fakePD {
	f := twoShards()
	f.status.Level = &pdpb.LevelStatus{Level: reached, NewestLevel: driver}
	f.status.Routers[0].NewestLevel = router
	f.routers = f.status.Routers
	return f
}

func TestAClusterBelowTheFloorIsRefusedBeforeAnyEffect(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backup")
	waittest.InVirtualTime(t, func(t *testing.T) {
		for cause, f := range map[string]*fakePD{
			"the cluster runs at feature level":             clusterOf(belowFloor, floor, floor),
			"placement driver 127.0.0.1:7510 supports only": clusterOf(belowFloor, belowFloor, floor),
			"router 127.0.0.1:7400 supports only":           clusterOf(belowFloor, floor, belowFloor),
		} {
			f.start(t)
			for _, line := range []string{
				"backup create " + dir, "cluster mode read-only", "user remove ann", "namespace create shop", "namespace spread shop", "shard split 1",
			} {
				got := f.run(strings.Fields(line)...)
				if got.code != exit.CodeRefused || !strings.Contains(got.err, cause) || !strings.Contains(got.err, stopAll) || !strings.Contains(got.err, "Make a backup") {
					t.Errorf("%s: want a refusal with %q, got %+v", line, cause, got)
				}
			}
		}
	})
	if files, _ := os.ReadDir(dir); len(files) > 0 {
		t.Errorf("the refused backup has written %v", files)
	}
}

func TestOlderRoutersAreRefusedWithoutTheStatus(t *testing.T) {
	dir := t.TempDir()
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, code := range []codes.Code{codes.PermissionDenied, codes.Unavailable} {
			f := clusterOf(belowFloor, belowFloor, belowFloor)
			f.fails = status.Error(code, "no status")
			f.start(t)
			for _, line := range []string{"backup create " + dir, "kv scan"} {
				if got := f.run(strings.Fields(line)...); got.code != exit.CodeRefused || !strings.Contains(got.err, stopAll) {
					t.Errorf("%s, with %v: %+v", line, code, got)
				}
			}
		}
	})
}

func TestAClusterBelowTheFloorCanBeInspectedAndStopped(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := clusterOf(belowFloor, floor, floor)
		f.placement.stopRemarks = []string{"it can be stopped now"}
		f.start(t)
		for _, line := range []string{"cluster status", "cluster level", "cluster events", "store ls", "shard ls", "store ok-to-stop 1"} {
			if got := f.run(strings.Fields(line)...); got.code != exit.CodeOK {
				t.Errorf("%s: %+v", line, got)
			}
		}
	})
}

func TestTheLevelSaysWhetherARollingUpgradeCanBegin(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		behind := clusterOf(floor, floor, floor)
		behind.status.Level.ShardsBehind = 1
		for want, f := range map[string]*fakePD{stopAll: clusterOf(belowFloor, floor, floor), "only when no shard is below": behind} {
			if got := f.start(t).run("cluster", "level"); !strings.Contains(got.out, want) {
				t.Errorf("no %q in %+v", want, got)
			}
		}
		if got := clusterOf(floor, floor, floor).start(t).run("cluster", "level"); got.code != exit.CodeOK || strings.Contains(got.out, "rolling") {
			t.Errorf("at the floor: %+v", got)
		}
	})
}
