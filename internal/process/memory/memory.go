// Package memory finds out how much memory a process may use (memory.go), and divides it
// among the caches and buffers of each daemon (plans.go, router.go). share.go describes the result for
// reports, and heap.go measures what is in use.
package memory

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// MiB is a mebibyte.
const MiB = 1 << 20

// cgroupMount is the mount point of cgroup v2, relative to the root directory.
const cgroupMount = "sys/fs/cgroup"

// Size is a number of bytes.
type Size int64

// String returns the exact size in a form that flags accept.
func (s Size) String() string {
	if s == 0 || s%MiB != 0 {
		return fmt.Sprint(int64(s))
	}
	return fmt.Sprintf("%dMiB", s/MiB)
}

// These are the sources of a memory limit that the function Available can report.
const (
	Machine = "machine"
	Cgroup  = "cgroup"
)

// Available returns the memory that this process can use: the machine's memory or the lowest limit of the process's
// cgroup, whichever is less. The second result says which of the two applies. The size is 0 if neither is known.
func Available() (size Size, source string) {
	machine, _ := memlimit.FromSystem()
	killedAbove, _ := memlimit.FromCgroup()
	if limit := lower(machine, lower(killedAbove, throttledAbove(os.DirFS("/")))); limit != machine {
		return wholeMiB(Size(limit)), Cgroup
	}
	return wholeMiB(Size(machine)), Machine
}

// throttledAbove returns the memory usage above which the kernel throttles this process, or 0 if there is no such
// limit. The limit is the cgroup v2 setting memory.high, which systemd calls MemoryHigh. The lowest value among the
// process's cgroup and its ancestors applies.
func throttledAbove(root fs.FS) (limit uint64) {
	cgroups, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(cgroups)) {
		cgroup, v2 := strings.CutPrefix(strings.TrimSpace(line), "0::")
		if !v2 {
			continue
		}
		for dir := path.Join(cgroupMount, cgroup); strings.HasPrefix(dir, cgroupMount); dir = path.Dir(dir) {
			limit = lower(limit, readLimit(root, dir, "memory.high"))
		}
	}
	return limit
}

// lower returns the lower of two limits. Zero means no limit.
func lower(a, b uint64) uint64 { return cmp.Or(min(a, b), a, b) }
