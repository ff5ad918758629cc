package store

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

func newClusterOn(t *testing.T, disk *fsynctest.Disk) *cluster {
	return newClusterWith(t, 1, func(c *cluster) { c.dir, c.disk, c.workers, c.fileBytes = disk.Path("."), true, 1, 64<<10 })
}

func TestAWriteIsAnsweredOnlyOnceAMajorityHasSyncedItsLog(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		c := newClusterOn(t, disk)
		if a := c.ask(1, putCall("key", "acknowledged")); !a.GetPut().GetApplied() {
			t.Fatalf("put: %v", a)
		}
		copies := 0
		for id := range c.stores {
			if disk.Keeps(fmt.Sprint(id, "/*.segment"), "acknowledged") {
				copies++
			}
		}
		if copies < 2 {
			t.Errorf("a power failure would leave the write in %d of 3 logs", copies)
		}
	})
}

func TestACleanStopSyncsALogOnDisk(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		newClusterOn(t, disk).end(1, func(s *Store) error {
			s.halt()
			defer s.release()
			log := raftlog.New(2, 1, ident.NewPeerID(1, 1, 99), raftlog.Position{Index: 10, Term: 1<<32 + 1}, raftmsg.ConfState{}, 1<<32)
			log.Append(raftmsg.HardState{Term: 1<<32 + 1, Commit: 10}, raftmsg.Entries{{Index: 11, Term: 1<<32 + 1, Data: []byte("last turn")}}.Raft())
			if err := s.workers[0].logs.writer.Write([]raftlog.Frame{log.Image()}); err != nil {
				return err
			}
			return s.saveTails()
		})
		if !disk.Keeps("1/*.segment", "last turn") {
			t.Error("a power failure after the stop loses the last write to the log")
		}
	})
}
