package bundle

import (
	"os"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
)

func TestAnInstalledFileIsSyncedBeforeItGetsItsName(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		target := Target{Root: disk.Path(".")}
		if err := target.write(file{path: "/etc/miruvor/miruvor.yaml", text: "settings", mode: 0o644}); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable("etc/miruvor/miruvor.yaml")
		disk.WantSyncs("etc/miruvor/.install-*", "etc/miruvor: miruvor.yaml")
	})
}

func TestTheFilesOfAFormerClusterAreSyncedInTheNewDirectory(t *testing.T) {
	former := &Former{dir: Dir(t.TempDir())}
	for _, path := range []string{former.dir.BackupKey(), former.dir.handoverFile()} {
		if err := os.WriteFile(path, []byte("{}"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		if err := former.passOn(Dir(disk.Path("."))); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable("backup.key")
		disk.WantDurable("handover.json")
	})
}
