package segment

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/ident"
)

// DefaultPath returns the directory of an in-memory Raft log if --raft-log-dir is not set. The directory is in
// /dev/shm, so the log survives a restart of the process.
func DefaultPath(cluster ident.ClusterID, store ident.StoreID) string {
	return DefaultPathOf(os.Getuid(), cluster, store)
}

// DefaultPathOf is [DefaultPath] for a store that runs as the given user.
func DefaultPathOf(uid int, cluster ident.ClusterID, store ident.StoreID) string {
	return filepath.Join("/dev/shm", fmt.Sprintf("miruvor-%d", uid), cluster.String(), store.String())
}

// OSBoot returns the boot ID of the operating system. If it has changed, the logs in memory were lost.
func OSBoot() (string, error) {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("read the boot id of the operating system: %w", err)
	}
	return strings.TrimSpace(string(b)), nil
}

// CheckDisk fails if the path is on an in-memory file system, where a log would not survive a power failure. The
// directory need not exist yet. Open does not make this check, so that tests can use Options.Disk on an in-memory
// file system.
func CheckDisk(path string) error {
	place, err := existing(path)
	if err != nil {
		return fmt.Errorf("the raft log directory: %w", err)
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(place, &fs); err != nil {
		return fmt.Errorf("ask for the kind of the raft log's file system: %w", err)
	}
	// The conversion to uint32 is needed because fs.Type has different Go types on different architectures.
	if !inMemory(uint32(fs.Type)) {
		return nil
	}
	return fmt.Errorf("%w: this cluster keeps its log on disks (raft.log=disk), and %s lies on %s; "+
		"name a directory on a disk with --raft-log-dir, or leave the flag out and keep --data-dir on a disk",
		ErrInMemory, path, mountOf(place))
}

// existing returns the longest part of a path that exists, with symbolic links resolved.
func existing(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	for {
		place, err := filepath.EvalSymlinks(path)
		if !errors.Is(err, os.ErrNotExist) {
			return place, err
		}
		path = filepath.Dir(path)
	}
}

// inMemory reports whether the file system with this magic number loses its content in a power failure.
func inMemory(magic uint32) bool { return magic == unix.TMPFS_MAGIC || magic == unix.RAMFS_MAGIC }

// CheckSize returns ErrTooSmall if the file system of path is too small for a new Raft log. Open makes the same
// check. The directory need not exist yet.
func CheckSize(path string, budgetBytes int64) error {
	place, err := existing(path)
	if err != nil {
		return nil // Open reports this error later, with cause and remedy
	}
	d := &Dir{options: Options{Path: place, BudgetBytes: budgetBytes}}
	if err := d.checkSize(); errors.Is(err, ErrTooSmall) {
		return err
	}
	return nil
}

// checkSize requires file system space for twice Options.BudgetBytes, because a start rewrites all logs before it
// removes the previous boot's files.
func (d *Dir) checkSize() error {
	path := d.options.Path
	space, err := diskspace.Of(path)
	if err != nil {
		return fmt.Errorf("the raft log directory: %w", err)
	}
	ours, err := d.bytes()
	if err != nil {
		return err
	}
	free := int64(space.FreeBytes) + ours
	if need := 2 * d.options.BudgetBytes; space.CapacityBytes > 0 && free < need {
		return fmt.Errorf("%w: %s has %s for %s, and twice the budget of %s is needed; "+
			"make room there (a tmpfs: mount it larger; docker: --shm-size), name another place with --raft-log-dir, "+
			"or lower the budget with --memory or --log-retain-bytes",
			ErrTooSmall, mountOf(path), bytesText(free), path, bytesText(d.options.BudgetBytes))
	}
	return nil
}

// bytes returns the total size of the segment files in the directory.
func (d *Dir) bytes() (int64, error) {
	names, err := d.list()
	if err != nil {
		return 0, err
	}
	total := int64(0)
	for _, n := range names {
		info, err := os.Stat(d.path(n))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return 0, fmt.Errorf("the size of a segment file: %w", err)
		}
		total += info.Size()
	}
	return total, nil
}

// mountOf describes the file system of a path, for error messages.
func mountOf(path string) string {
	// Errors are ignored here and in the next line. Their only effect is that describeMount finds no mount.
	path, _ = filepath.Abs(path)
	mounts, _ := procfs.GetMounts()
	return describeMount(mounts, path)
}

// mountEscapes decodes the octal escapes, such as \040 for a space, with which the kernel lists mount points. The
// procfs package does not decode them.
var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// describeMount describes the file system that holds an absolute path, as in "the tmpfs at /dev/shm". It picks the
// longest matching mount point. If several mounts share that point, the last in the list wins, because it hides the
// others.
func describeMount(mounts []*procfs.MountInfo, path string) string {
	best, kind := "", ""
	for _, m := range mounts {
		if at := mountEscapes.Replace(m.MountPoint); len(at) >= len(best) && under(path, at) {
			best, kind = at, m.FSType
		}
	}
	if best == "" {
		return "its file system"
	}
	return fmt.Sprintf("the %s at %s", kind, best)
}

func under(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}
