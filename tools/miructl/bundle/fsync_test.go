package bundle

import (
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
