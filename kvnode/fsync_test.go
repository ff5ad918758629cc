package kvnode

import (
	"errors"
	"log/slog"
	"os"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
	"github.com/miruvor/miruvor/proto/metapb"
)

func TestEachStepOfSettingFilesAsideIsSynced(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		d := dataDir(disk.Path("."))
		if err := errors.Join(d.writeOwner(dirOwner{Store: 1}), d.beginSetAside()); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable(ownerName, partialName)

		disk.Settle()
		if err := d.completeSetAside(func(dirOwner) string { return disk.Path("no log") }, slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
		disk.WantSyncs("set-aside.partial: STORE", ".: set-aside.partial", ".: set-aside.1")

		if err := d.deleteSetAside(dataDir(disk.Path("set-aside.1"))); err != nil {
			t.Fatal(err)
		}
		disk.WantSyncs(".: " + trashName)
	})
}

func TestTheMarkOfAFillingStoreAndItsRemovalAreSynced(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		r := readiness{dir: dataDir(disk.Path(".")), log: slog.New(slog.DiscardHandler)}
		r.recordFilling(true)
		disk.WantDurable(fillingName)
		r.recordFilling(false)
		disk.WantDurable(".")
	})
}

func TestTheSummaryAndTheRemovalOfAnOutdatedOneAreSynced(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		w := summaryWriter{dir: dataDir(disk.Path(".")), log: slog.New(slog.DiscardHandler)}
		if err := w.replace(&metapb.DirectorySummary{}); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable(summaryName)
		// A directory in the place of the temporary file makes the next write fail.
		if err := errors.Join(os.Mkdir(disk.Path(summaryName+".tmp"), 0o700), w.replace(&metapb.DirectorySummary{HasKeptCopies: true})); err != nil {
			t.Fatal(err)
		}
		disk.WantSyncs(".: SUMMARY.tmp")
	})
}

func TestTheRemovalOfAnUnreadableLogIsSynced(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		if err := os.Mkdir(disk.Path("unreadable-1"), 0o700); err != nil {
			t.Fatal(err)
		}
		disk.Settle()
		if err := (&unreadableLogs{logDir: disk.Path(".")}).Discard("unreadable-1"); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable(".")
	})
}
