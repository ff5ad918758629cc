package segment

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/miruvor/miruvor/kvnode/quarantine"
)

func TestMovingALogLeavesItsUnreadableFilesOnTheirDisk(t *testing.T) {
	logDir, dataDir, log := t.TempDir(), t.TempDir(), slog.New(slog.DiscardHandler)
	good, bad := fileName{boot: 1, number: 1}.String(), fileName{boot: 1, number: 2}.String()
	// Nothing is mapped at address 0, so a read of /proc/self/mem fails with EIO, as that of a bad sector does.
	if err := errors.Join(os.WriteFile(filepath.Join(logDir, good), []byte("log"), 0o600), os.Symlink("/proc/self/mem", filepath.Join(logDir, bad))); err != nil {
		t.Fatal(err)
	}
	for range 2 { // a start repeats the move after a crash
		if err := MoveFiles(logDir, quarantine.In(dataDir, log), "replaced", log); err != nil {
			t.Fatal(err)
		}
	}
	for pattern, want := range map[string]int{
		filepath.Join(dataDir, "quarantine", "*", good): 1,
		filepath.Join(logDir, "unreadable-*", bad):      1,
		filepath.Join(logDir, "*.segment"):              0,
	} {
		if found, err := filepath.Glob(pattern); err != nil || len(found) != want {
			t.Errorf("%s matches %v, want %d files: %v", pattern, found, want, err)
		}
	}
}

func TestMovingALogThatIsInUseChangesNothing(t *testing.T) {
	logDir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	unreadable := filepath.Join(logDir, fileName{boot: 1, number: 1}.String())
	lock, err := lockDir(logDir)
	if err = errors.Join(err, os.Symlink("/proc/self/mem", unreadable)); err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if err := MoveFiles(logDir, quarantine.In(t.TempDir(), log), "replaced", log); !errors.Is(err, ErrInUse) {
		t.Errorf("the move has ended with %v", err)
	}
	if _, err := os.Lstat(unreadable); err != nil {
		t.Error(err)
	}
}
