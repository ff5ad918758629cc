package access

import (
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
)

func TestASecretFileIsSyncedBeforeItGetsItsName(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		if err := CreateSecretFile(disk.Path("dir/password"), "secret"); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable("dir/password")
		disk.WantSyncs("dir/.secret-*", "dir: *password")
	})
}
