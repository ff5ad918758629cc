package kvnode

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/proto/metapb"
)

func TestALogMovesToTheDiskUnlessThereIsNone(t *testing.T) {
	disk := t.TempDir()
	memory, err := os.MkdirTemp("/dev/shm", "miruvor-test-")
	if err != nil || segment.CheckDisk(disk) != nil {
		t.Log(err)
		t.Skip("needs a tmpfs at /dev/shm, and TMPDIR on a disk")
	}
	defer os.RemoveAll(memory)
	plan := metapb.FirstPlan(&metapb.Durability{RaftLog: metapb.RaftLog_RAFT_LOG_DISK})
	beside, ownDisk := filepath.Join(disk, "raft"), filepath.Join(disk, "own")
	for name, c := range map[string]struct {
		dataDir, flag string
		wasOnDisk     bool
		want          logPlace
	}{
		"the flag names a tmpfs": {disk, memory, false, logPlace{dir: beside, disk: true, formerDir: memory, unusedDir: memory, ignoredDir: memory}},
		"the start after that":   {disk, memory, true, logPlace{dir: beside, disk: true, unusedDir: memory, ignoredDir: memory}},
		"the flag names a disk":  {disk, ownDisk, false, logPlace{dir: ownDisk, disk: true, formerDir: ownDisk}},
		"the data is in memory":  {memory, memory, false, logPlace{dir: memory, unusedDir: filepath.Join(memory, "raft"), obstacle: "some"}},
	} {
		config := &Config{DataDir: c.dataDir, RaftLogDir: c.flag, RetainBytes: 8 << 20}
		got := logPlaces{config: config, mayHaveMoved: true}.choose(plan, c.wasOnDisk)
		if got.obstacle != "" {
			got.obstacle = "some"
		}
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
