package rocks

import (
	"testing"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// The race in RocksDB cannot be staged. Here writes stop at fewer files than a
// compaction is due at, and the files hold the key that the guard suggests.
func TestAStallWithoutACompactionIsEnded(t *testing.T) {
	e, f := withSpace(t)
	check(t, e.db.SetOptionsCF(f.handle, []string{"level0_stop_writes_trigger"}, []string{"2"}))
	for i := range 3 {
		if e.stalledIdle() {
			t.Fatal("a stall is reported while writes go on")
		}
		check(t, e.db.PutCF(e.options.write, f.handle, []byte{0xff}, nil))
		if flushed(t, f); i == 0 {
			f.compact(grocksdb.Range{}, grocksdb.KForce)
		}
	}
	waittest.Until(t, "writes stop", e.stalledIdle)
	e.startUpkeep()
	waittest.Until(t, "writes go on", func() bool {
		stopped, _ := e.Stalled()
		return !stopped
	})
}
