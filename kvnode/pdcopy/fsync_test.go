package pdcopy

import (
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestTheFileAndItsRemovalAreSynced(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		f := file{dir: disk.Path(".")}
		if err := f.write(&pdpb.RecordsCopy{Term: 1, Version: 1}); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable(FileName)
		if !f.extend(&pdpb.RecordsCopy{Version: 2}) {
			t.Fatal("the change was not appended")
		}
		disk.WantDurable(FileName)
		if err := f.remove(); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable(".")
	})
}
