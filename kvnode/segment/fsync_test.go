package segment

import (
	"os"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

const logFiles = "data/log/*.segment"

// withLogOnDisk runs a test on a store whose log is in the directory "data/log", and holds one replica.
func withLogOnDisk(t *testing.T, body func(*fsynctest.Disk, *store, *raftlog.Log)) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		s := &store{t: t, options: Options{
			Path: disk.Path("data/log"), Owner: testOwner, Workers: 1, FileBytes: 8 << 10, BudgetBytes: 256 << 10, Disk: true,
		}}
		s.start()
		defer s.kill()
		log := newLog(1)
		log.Append(hardState(term1, 0, 10), raftmsg.Entries{{Index: 11, Term: term1, Data: []byte("recovered")}}.Raft())
		var err error
		s.writer, err = s.dir.Begin(0, []raftlog.Frame{log.Image()})
		s.ok(err)
		s.manifest = Manifest{Boot: s.options.Boot, Sequences: []Span{s.writer.Span()}}
		s.ok(s.writer.ConfirmSpan(s.writer.Span()))
		body(disk, s, log)
	})
}

func TestBeginSyncsTheRecoveredLogsAndTheirPath(t *testing.T) {
	withLogOnDisk(t, func(disk *fsynctest.Disk, _ *store, _ *raftlog.Log) {
		disk.WantNames(logFiles)
		if !disk.Keeps(logFiles, "recovered") {
			t.Error("a power failure loses the recovered log")
		}
	})
}

func TestASyncOfTheLogCoversEveryWrittenFile(t *testing.T) {
	withLogOnDisk(t, func(disk *fsynctest.Disk, s *store, log *raftlog.Log) {
		disk.Settle()
		for next := uint64(12); len(s.files()) < 4; next++ {
			s.write(log.Append(hardState(term1, 0, 10), entries(next, 1, term1, 1000)))
		}
		s.ok(s.writer.PendingSync().Sync())
		disk.WantDurable(logFiles)
	})
}

func TestTheNameOfARecreatedLogDirectoryIsSynced(t *testing.T) {
	withLogOnDisk(t, func(disk *fsynctest.Disk, s *store, _ *raftlog.Log) {
		s.ok(os.RemoveAll(s.options.Path))
		s.ok(s.writer.Check())
		s.tend()
		disk.WantNames("data/log")
	})
}

func TestTheMoveOfAnUnreadableFileIsSynced(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		if err := os.WriteFile(disk.Path("file"), []byte("log"), 0o600); err != nil {
			t.Fatal(err)
		}
		disk.Settle()
		if _, err := moveToNewSubdirectory(disk.Path("file")); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable(".", unreadablePrefix+"*/file")
	})
}
