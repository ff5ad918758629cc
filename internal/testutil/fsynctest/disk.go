package fsynctest

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// Disk is a temporary directory that knows what has been synced in it. It assumes no more than POSIX promises: a sync
// of a file persists its contents, and a sync of a directory persists the names in it.
//
// Its methods take patterns of [filepath.Match], relative to the directory. It copies a file at each sync, so
// keep the files small.
type Disk struct {
	t    testing.TB
	root string

	mu     sync.Mutex      // guards the fields below
	synced map[inode]state // the state of each file and directory at its last sync
	syncs  []string        // the syncs since the last Settle, in the form of WantSyncs
	held   map[inode]bool  // the inodes that identify holds open
}

type inode struct{ device, number uint64 }

// state is the contents of a file or a directory.
type state struct {
	data  string
	names map[string]inode // nil for a file
}

func newDisk(t testing.TB) *Disk {
	t.Helper()
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return &Disk{t: t, root: root, synced: map[inode]state{}, held: map[inode]bool{}}
}

// Path returns the absolute path of a name on the disk.
func (d *Disk) Path(name string) string { return filepath.Join(d.root, name) }

// Settle counts everything on the disk as synced, and forgets the syncs so far. Call it between a test's scene and
// its act.
func (d *Disk) Settle() {
	d.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncs = nil
	err := filepath.WalkDir(d.root, func(path string, _ fs.DirEntry, err error) error {
		if id, s, err := d.read(path); err == nil {
			d.synced[id] = s
		}
		return err
	})
	if err != nil {
		d.t.Fatal(err)
	}
}

// WantDurable fails the test unless a power failure would keep these files and directories as they are now. That
// includes their names, and the removal of names from a directory.
func (d *Disk) WantDurable(patterns ...string) {
	d.t.Helper()
	d.want(patterns, d.checkName)
	d.want(patterns, d.checkContents)
}

// WantNames fails the test unless a power failure would keep these paths. Their contents do not matter.
func (d *Disk) WantNames(patterns ...string) {
	d.t.Helper()
	d.want(patterns, d.checkName)
}

// WantSyncs fails the test unless these syncs have happened in this order. Others may lie between them. A sync of a
// file is written as the path that it had then. That of a directory also lists the names that it held, as in
// "dir: a b".
func (d *Disk) WantSyncs(patterns ...string) {
	d.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, line := range d.syncs {
		if len(patterns) == 0 {
			break
		}
		if matches, _ := filepath.Match(patterns[0], line); matches {
			patterns = patterns[1:]
		}
	}
	if len(patterns) > 0 {
		d.t.Errorf("the sync %q is missing or out of order; the syncs were %q", patterns[0], d.syncs)
	}
}

// Keeps reports whether a power failure would keep the text in one of these files. It suits a log that goes on
// changing.
func (d *Disk) Keeps(pattern, text string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(d.glob(pattern), func(name string) bool {
		id, err := d.identify(d.Path(name))
		return err == nil && d.checkName(d.Path(name)) == nil && strings.Contains(d.synced[id].data, text)
	})
}

func (d *Disk) glob(pattern string) []string {
	names, _ := fs.Glob(os.DirFS(d.root), pattern) // a malformed pattern matches nothing
	return names
}

func (d *Disk) want(patterns []string, check func(path string) error) {
	d.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, pattern := range patterns {
		names := d.glob(pattern)
		if len(names) == 0 {
			d.t.Errorf("no file matches %q", pattern)
		}
		for _, name := range names {
			if err := check(d.Path(name)); err != nil {
				d.t.Errorf("a power failure could lose %s: %v; the syncs were %q", name, err, d.syncs)
			}
		}
	}
}

func (d *Disk) checkName(path string) error {
	for ; path != d.root; path = filepath.Dir(path) {
		id, err := d.identify(path)
		if err != nil {
			return err
		}
		parent, err := d.identify(filepath.Dir(path))
		if err != nil {
			return err
		}
		if name := filepath.Base(path); d.synced[parent].names[name] != id {
			return fmt.Errorf("the name %s is not synced", name)
		}
	}
	return nil
}

func (d *Disk) checkContents(path string) error {
	id, now, err := d.read(path)
	if err != nil {
		return err
	}
	if then := d.synced[id]; then.data != now.data || !maps.Equal(then.names, now.names) {
		return fmt.Errorf("the last change of %s is not synced", filepath.Base(path))
	}
	return nil
}

// observe notes a sync of a file descriptor. The sync waits until proceed is called, and counts only if that succeeds.
func (d *Disk) observe(fd int, proceed func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	link := "/proc/self/fd/" + strconv.Itoa(fd)
	path, _ := os.Readlink(link)
	line, err := filepath.Rel(d.root, path)
	if err != nil || !filepath.IsLocal(line) {
		return proceed()
	}
	id, s, err := d.read(link)
	if err != nil {
		d.t.Errorf("read %s at its sync: %v", line, err)
	}
	if err := proceed(); err != nil {
		return err
	}
	if s.names != nil {
		line = strings.Join(append([]string{line + ":"}, slices.Sorted(maps.Keys(s.names))...), " ")
	}
	d.synced[id], d.syncs = s, append(d.syncs, line)
	return nil
}

func (d *Disk) read(path string) (inode, state, error) {
	id, err := d.identify(path)
	if err != nil {
		return id, state{}, err
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		data, err := os.ReadFile(path)
		return id, state{data: string(data)}, err
	}
	names := map[string]inode{}
	for _, entry := range entries {
		if named, err := d.identify(filepath.Join(path, entry.Name())); err == nil { // another thread may have removed it
			names[entry.Name()] = named
		}
	}
	return id, state{names: names}, nil
}

// identify returns the inode at a path. It holds the inode open until the process ends, because a new file could
// otherwise get the number of a removed one, and pass for synced.
func (d *Disk) identify(path string) (inode, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return inode{}, err
	}
	var stat unix.Stat_t
	err = unix.Fstat(fd, &stat)
	id := inode{stat.Dev, stat.Ino}
	if err != nil || d.held[id] {
		_ = unix.Close(fd)
		return id, err
	}
	d.held[id] = true
	return id, nil
}
