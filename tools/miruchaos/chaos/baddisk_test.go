package chaos

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestTwoPassesPutEachFaultOnALeaderAndOnAFollower(t *testing.T) {
	cases := (&BadDisksConfig{Passes: 2, Seed: 1}).cases()
	if len(cases) < 200 {
		t.Errorf("there are only %d cases", len(cases))
	}
	for i, first := range cases[:len(cases)/2] {
		second := cases[len(cases)/2+i]
		sameLog := first.raftLog == second.raftLog && first.file.name != raftLogKind
		if first.kind() != second.kind() || first.leader == second.leader || sameLog {
			t.Errorf("%s is paired with %s", first.name(), second.name())
		}
	}
}

func TestAnUnknownKindOfFileIsAnError(t *testing.T) {
	store := &process{dataDir: t.TempDir(), logDir: t.TempDir()}
	must(t, createFile(filepath.Join(store.dataDir, "db/000012.sst"), nil))
	must(t, store.checkFileKinds())
	must(t, createFile(filepath.Join(store.dataDir, "db/000012.blob"), nil))
	if err := store.checkFileKinds(); err == nil || !strings.Contains(err.Error(), "db/000012.blob") {
		t.Errorf("the check returned %v", err)
	}
}
