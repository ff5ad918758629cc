package backup

import (
	"errors"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
)

func TestADirectorySyncsItsFilesAndItsOwnName(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		d := &directory{path: disk.Path("backup"), space: func(string) (free, total uint64) { return 1 << 40, 1 << 40 }}
		w, err := d.Create("part")
		if err != nil {
			t.Fatal(err)
		}
		_, err = w.Write([]byte("keys"))
		if err := errors.Join(err, w.Commit(t.Context())); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable("backup/part")

		if err := d.WriteFile(t.Context(), "manifest", []byte("parts")); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable("backup/manifest")
	})
}
