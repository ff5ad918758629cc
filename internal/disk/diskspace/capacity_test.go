package diskspace

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"
)

const mib = 1 << 20

func TestFreeSpaceIsTheLowerOfTheDisksAndTheCapacitys(t *testing.T) {
	dir := t.TempDir()
	writeMiB(t, filepath.Join(dir, "table"), 2)
	for _, c := range []struct {
		capacity   uint64
		disk, want Space
	}{
		{0, Space{100, 50}, Space{100, 50}},
		{10, Space{100, 50}, Space{10, 8}},
		{10, Space{100, 3}, Space{10, 3}},
		{200, Space{100, 50}, Space{100, 50}},
		{1, Space{100, 50}, Space{1, 0}},
		{10, Space{}, Space{10, 8}},
	} {
		got := NewCapacity(c.capacity*mib, dir).Limit(Space{c.disk.CapacityBytes * mib, c.disk.FreeBytes * mib})
		if got = (Space{inMiB(got.CapacityBytes), inMiB(got.FreeBytes)}); got != c.want {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestEachFileCountsOnceWithItsBlocks(t *testing.T) {
	dir, elsewhere, foreign := t.TempDir(), t.TempDir(), t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	writeMiB(t, in("a/b/table"), 1)
	writeMiB(t, in("sparse"), 0)
	writeMiB(t, filepath.Join(elsewhere, "table"), 2)
	writeMiB(t, filepath.Join(foreign, "file"), 4)
	for _, err := range []error{
		os.Link(in("a/b/table"), in("link")), os.Truncate(in("sparse"), 8*mib), os.Symlink(elsewhere, in("db")), os.Symlink(foreign, in("other")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if got := inMiB(allocatedBytes([]string{dir, in("a"), in("db"), in("missing")}, maxCountedFiles)); got != 3 {
		t.Errorf("%d MiB are counted, want 3", got)
	}
}

func TestACountIsBounded(t *testing.T) {
	dir := t.TempDir()
	for i := range 4 {
		writeMiB(t, filepath.Join(dir, strconv.Itoa(i)), 1)
	}
	if got := inMiB(allocatedBytes([]string{dir}, 3)); got != 2 {
		t.Errorf("%d MiB are counted, want two files and their directory", got)
	}
}

func TestFilesAreCountedMoreOftenAsTheRoomShrinks(t *testing.T) {
	for name, c := range map[string]struct {
		capacity  uint64
		takes     time.Duration
		wantAfter time.Duration
	}{
		"little room":  {100 * mib, 0, minCountAge},
		"much room":    {1 << 50, 0, maxCountAge},
		"a slow count": {100 * mib, time.Second, countShare * time.Second},
	} {
		dir, began := t.TempDir(), time.Unix(1, 0)
		capacity, now := NewCapacity(c.capacity, dir), began
		capacity.now = func() time.Time {
			now = now.Add(c.takes)
			return now.Add(-c.takes)
		}
		capacity.Limit(Space{})
		writeMiB(t, filepath.Join(dir, "table"), 1)
		for want, after := range []time.Duration{c.wantAfter - 1, c.wantAfter} {
			now = began.Add(after)
			capacity.Limit(Space{})
			if got := inMiB(capacity.UsedBytes()); got != uint64(want) {
				t.Errorf("%s: after %v, %d MiB are counted, want %d", name, after, got, want)
			}
		}
	}
}

// inMiB rounds, because directories take some blocks too.
func inMiB(bytes uint64) uint64 { return (bytes + mib/2) / mib }

func writeMiB(t *testing.T, path string, size int) {
	content := make([]byte, size*mib)
	rand.Read(content)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}
