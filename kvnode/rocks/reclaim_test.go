package rocks

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/linxGnu/grocksdb"
	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
)

// modelDisk has a capacity from which only table files and the ballast take space.
type modelDisk struct{ capacity atomic.Int64 }

func (d *modelDisk) measure(dir string) (diskspace.Space, error) {
	capacity := d.capacity.Load()
	return diskspace.Space{CapacityBytes: 1 << 30, FreeBytes: uint64(max(0, capacity-usedIn(dir)))}, nil
}

func usedIn(dir string) (bytes int64) {
	files, _ := filepath.Glob(filepath.Join(dir, "*.sst"))
	for _, file := range append(files, filepath.Join(dir, "BALLAST")) {
		if info, err := os.Stat(file); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

const modelKeys, modelValueBytes, modelReserve = 2048, 8 << 10, 2 << 20

// halfDeleted returns a family of eight times the free space, without every second key.
func halfDeleted(t *testing.T) (*Engine, *family) {
	disk, c := new(modelDisk), dataConfig(t)
	disk.capacity.Store(1 << 30)
	c.measure, c.reserve, c.tableBytes, c.MaxTotalWALBytes = disk.measure, modelReserve, modelReserve/tablesPerReserve, modelReserve
	e := opened(t, c)
	t.Cleanup(func() { closed(t, e) })
	importer, err := e.Import()
	check(t, err)
	value := make([]byte, modelValueBytes)
	var deleted [][]byte
	for i, key := range between(0, modelKeys) {
		rand.Read(value)
		check(t, importer.Add(key, value))
		if i%2 == 0 {
			deleted = append(deleted, key)
		}
	}
	s, err := importer.Finish()
	check(t, err)
	disk.capacity.Store(usedIn(c.Dir) + modelReserve)
	deleteKeys(t, e.spaces[s], deleted)
	return e, e.spaces[s]
}

func TestScatteredDeletionsFreeAFamilyFarLargerThanTheFreeSpace(t *testing.T) {
	slowtest.Skip(t)
	e, f := halfDeleted(t)
	(&reclaimer{engine: e}).step()
	if used := usedIn(e.config.Dir); used > modelKeys*modelValueBytes*11/20 {
		t.Errorf("the table files still take %d MiB", used>>20)
	}
	if keys, _ := tombstonesSeen(t, f); keys != modelKeys/2 {
		t.Errorf("%d keys are left, want %d", keys, modelKeys/2)
	}
}

func TestACompactionEndsAtTheFloorAndCanBeRepeated(t *testing.T) {
	slowtest.Skip(t)
	e, f := halfDeleted(t)
	usual, looks := e.config.measure, 0
	e.config.measure = func(dir string) (diskspace.Space, error) {
		looks++
		if looks > 1 {
			return largeDiskWith(0)(dir)
		}
		return usual(dir)
	}
	if f.compactWithinRoom(grocksdb.Range{}, grocksdb.KSkip) {
		t.Error("the compaction went on with a full disk")
	}
	e.config.measure = usual
	f.reclaim()
	if used := usedIn(e.config.Dir); used > modelKeys*modelValueBytes*11/20 {
		t.Errorf("the table files still take %d MiB", used>>20)
	}
}

func TestAnImportDoesNotFillTheDisk(t *testing.T) {
	e, _ := withSpace(t)
	e.config.measure = largeDiskWith(e.config.reserve.Floor())
	importer, err := e.Import()
	check(t, err)
	defer importer.Abort()
	if err := importer.Add(dataKey(1), nil); !errors.Is(err, ErrDiskFull) {
		t.Errorf("got %v, want ErrDiskFull", err)
	}
}

func TestTheBallastGrowsWithTheDataAndMakesRoomOnAFullDisk(t *testing.T) {
	disk := new(modelDisk)
	c := Config{Dir: t.TempDir(), measure: disk.measure}.withDefaults()
	b := ballast{config: &c, fallocate: unix.Fallocate}
	for name, makeRoom := range map[string]func(){
		"at a start": func() { check(t, checkRoom(&c)) },
		"in service": func() {
			for range ballastReleaseChecks - 1 {
				b.adjust(ballastFromBytes)
			}
		},
	} {
		disk.capacity.Store(1 << 30)
		b.adjust(ballastFromBytes - 1)
		if b.size() != 0 {
			t.Fatal("a small store has a ballast")
		}
		b.adjust(ballastFromBytes)
		if b.mustWrite {
			t.Skip("needs TMPDIR on a file system with fallocate, such as ext4 or XFS")
		}
		disk.capacity.Store(usedIn(c.Dir))
		b.adjust(ballastFromBytes)
		if b.size() != minBallastBytes {
			t.Fatalf("the ballast has %d bytes", b.size())
		}
		makeRoom()
		if b.size() != 0 {
			t.Errorf("%s: the ballast was not released", name)
		}
	}
}

func TestTheReserveCoversTheCompactionsThatCanRunAtOnce(t *testing.T) {
	e, _ := withSpace(t)
	e.config.reserve, e.config.measure = 1<<20, largeDiskWith(1<<30)
	for _, bytes := range []int{2 << 20, 6 << 20, 4 << 20} {
		f, value := e.spaces[created(t, e)], make([]byte, bytes)
		rand.Read(value)
		check(t, e.db.PutCF(e.options.write, f.handle, dataKey(1), value))
		flushed(t, f)
	}
	e.config.measure = largeDiskWith(8 << 20)
	for jobs, want := range map[int]diskspace.Reserve{1: 9 << 20, 2: 9 << 20, 3: 15 << 20, 7: 18 << 20} {
		e.config.BackgroundJobs = jobs
		e.measureCompactions()
		if got := e.DiskReserve(); got != want {
			t.Errorf("with %d jobs the reserve is %d bytes, want %d", jobs, got, want)
		}
	}
}

func TestTheBallastHoldsBlocksWhereFallocateDoesNot(t *testing.T) {
	for name, fallocate := range map[string]func(int, uint32, int64, int64) error{
		"makes a sparse file": func(fd int, _ uint32, _, length int64) error { return unix.Ftruncate(fd, length) },
		"is not supported":    func(int, uint32, int64, int64) error { return unix.EOPNOTSUPP },
	} {
		c := Config{Dir: t.TempDir(), measure: largeDiskWith(1 << 40)}.withDefaults()
		b := ballast{config: &c, fallocate: fallocate}
		check(t, errors.Join(os.WriteFile(b.path(), nil, 0o600), os.Truncate(b.path(), minBallastBytes)))
		b.adjust(ballastFromBytes)
		b.adjust(ballastFromBytes)
		if held := (&ballast{config: &c}).size(); held != 2*ballastWriteBytes {
			t.Errorf("fallocate %s, and the ballast holds %d bytes after two checks", name, held)
		}
	}
}

// A cancelled compaction leaves such a file.
func TestALowDiskLosesTheTableFilesOfNoVersion(t *testing.T) {
	e, _ := withSpace(t)
	orphan := filepath.Join(e.config.Dir, "000001.sst")
	check(t, os.WriteFile(orphan, nil, 0o600))
	e.config.measure = largeDiskWith(1 << 20)
	(&reclaimer{engine: e}).step()
	if _, err := os.Stat(orphan); err == nil {
		t.Error("the file is still there")
	}
}

func TestASpaceStaysDueIfAnotherCompactionIsBeingCancelled(t *testing.T) {
	e, err := openWithoutLoops(configIn(t.TempDir()))
	check(t, err)
	defer closed(t, e)
	f := e.spaces[created(t, e)]
	e.compacting.Lock()
	e.db.DisableManualCompaction()
	f.reclaim()
	e.db.EnableManualCompaction()
	e.compacting.Unlock()
	if f.reclaimed.Load() {
		t.Error("the space counts as reclaimed, although nothing was compacted")
	}
}
