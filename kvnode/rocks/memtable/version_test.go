package memtable_test

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/kvnode/rocks/memtable"
)

func TestAnotherLibraryVersionGetsTheSkipList(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: run it without -short") // Unlike slowtest.Skip, this also holds under AddressSanitizer, which refuses LD_PRELOAD.
	}
	dir := t.TempDir()
	if os.Getenv("OTHER_ROCKSDB") != "" {
		open(t, dir, memtable.NewOptions()).close()
		log, err := os.ReadFile(filepath.Join(dir, "LOG"))
		if err != nil || !strings.Contains(string(log), "memtable_factory: SkipListFactory") {
			t.Errorf("RocksDB does not use its skip list (%v)", err)
		}
		return
	}
	script := cmp.Or(os.Getenv("CXX"), "g++") + ` -shared -fPIC -o "$1" testdata/otherversion.cpp
		OTHER_ROCKSDB=1 LD_PRELOAD="$1" "$0" -test.run="$2"`
	if out, err := exec.Command("sh", "-ec", script, os.Args[0], filepath.Join(dir, "other.so"), t.Name()).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
