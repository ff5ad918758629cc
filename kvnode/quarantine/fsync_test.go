package quarantine

import (
	"log/slog"
	"os"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
)

func TestKeepSyncsTheCopy(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		if err := os.WriteFile(disk.Path("damaged"), []byte("records"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := In(disk.Path("data"), slog.New(slog.DiscardHandler)).Keep("raft", "a test", []string{disk.Path("damaged")}); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable("data/quarantine/raft-*/damaged", "data/quarantine/raft-*/"+causeName)
	})
}
