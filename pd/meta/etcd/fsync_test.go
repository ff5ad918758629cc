package etcd_test

import (
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"

	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
)

func TestANewMemberSyncsItsPathsAndItsWrites(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		wal.SegmentSizeBytes = 64 << 10 // no other test runs in this process
		c := listed(t, 1)[0]
		c.Dir = disk.Path("data/etcd")
		s := startAll(t, c)[0]
		disk.WantNames("data/etcd/member/wal/*.wal", "data/etcd/member/snap/db")
		putKey(t, s)
		if !disk.Keeps("data/etcd/member/wal/*.wal", "value") {
			t.Error("a power failure loses an acknowledged write")
		}
	})
}
