package rocks

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
)

func TestAStoreAboveItsCapacityStartsAndFreesSpaceButImportsNothing(t *testing.T) {
	c := dataConfig(t)
	c.Capacity = diskspace.NewCapacity(1, c.Dir)
	check(t, os.WriteFile(c.Dir+"/filler", []byte(strings.Repeat("filler", 1000)), 0o600))
	e, err := openWithoutLoops(c)
	check(t, err)
	defer func() { check(t, e.Close()) }()
	f := e.spaces[created(t, e)]
	r := &sizeRig{t: t, f: f}
	r.write("d", 0, 10_000, document)
	r.flush()
	before := f.heldBytes()
	r.write("d", 0, 10_000, nil)
	(&reclaimer{engine: e}).step()
	if after := f.heldBytes(); after > before/4 {
		t.Errorf("%d of %d bytes are still held", after, before)
	}
	importer, err := e.Import()
	check(t, err)
	defer importer.Abort()
	wantFullDisk(t, importer.Add(dataKey(1), nil))
}

func TestAnOpenUnderAQuotaFreesTheBallastOrWaits(t *testing.T) {
	c := Config{Dir: t.TempDir(), measure: largeDiskWith(1 << 39)}.withDefaults()
	b := ballast{config: &c, fallocate: unix.Fallocate}
	check(t, os.WriteFile(b.path(), nil, 0o600))
	c.allocate = func(string, uint64) error {
		if _, err := os.Stat(b.path()); err == nil {
			return unix.EDQUOT
		}
		return nil
	}
	check(t, checkRoom(&c))
	if b.adjust(ballastFromBytes); b.size() > 0 {
		t.Error("the ballast has taken the room again")
	}
	c.allocate = func(string, uint64) error { return unix.EOPNOTSUPP }
	check(t, checkRoom(&c))
	c.allocate = func(string, uint64) error { return unix.EDQUOT }
	wantFullDisk(t, checkRoom(&c))
}

func TestABallastThatExceedsAQuotaIsGivenUp(t *testing.T) {
	c, tries := Config{Dir: t.TempDir(), measure: largeDiskWith(1 << 39)}.withDefaults(), 0
	b := ballast{config: &c, fallocate: func(fd int, _ uint32, _, _ int64) error {
		tries++
		_, err := unix.Write(fd, make([]byte, 4096))
		return errors.Join(err, unix.EDQUOT)
	}}
	b.adjust(ballastFromBytes)
	b.adjust(ballastFromBytes)
	if tries != 1 || b.size() > 0 {
		t.Errorf("after %d tries, the ballast holds %d bytes", tries, b.size())
	}
}

func TestAnExceededQuotaIsAFullDisk(t *testing.T) {
	for _, words := range []string{"Disk quota exceeded", "Quota exceeded"} {
		cause := errors.New("IO error: While appending to file: 000004.log: " + words)
		wantFullDisk(t, openError("db", cause))
		wantFullDisk(t, faultOf("commit", cause))
	}
}

func wantFullDisk(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, ErrDiskFull) || !strings.Contains(err.Error(), "--capacity") {
		t.Errorf("got %v, want a full disk and the name of the setting", err)
	}
}
