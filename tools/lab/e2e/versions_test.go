package e2e

import (
	"path/filepath"
	"testing"

	"github.com/miruvor/miruvor/router/client"
)

func TestEndToEndARestoredClusterRefusesVersionsOfTheOriginal(t *testing.T) {
	t.Parallel()
	original := startCluster(t, 1, 1)
	original.ctl("kv", "put", "k", "monday")
	dir := filepath.Join(t.TempDir(), "b")
	original.ctl("backup", "create", dir)
	monday := original.allRecords()["k"].Version
	original.ctl("kv", "put", "k", "tuesday")
	tuesday := original.allRecords()["k"].Version

	restored := startCluster(t, 1, 1)
	restored.ctl("backup", "restore", dir)
	if v := restored.allRecords()["k"].Version; v <= tuesday || v >= 1<<53 {
		t.Errorf("safety violation: version %d after the restore, %d before", v, tuesday)
	}
	kv := restored.open()
	defer kv.Close()
	if r, err := kv.Put(t.Context(), []byte("k"), []byte("stale"), client.IfVersion(monday)); err != nil || r.Applied {
		t.Errorf("a write on the condition of an old version: %+v, %v", r, err)
	}
	expectText(t, restored.ctl("cluster", "level", "raise"), "feature level 16 (newest: 16)", "only by restoring a backup")
}
