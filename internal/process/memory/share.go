package memory

import (
	"context"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Share describes a daemon's part of the memory: how much the daemon may use, and how much its machine and its cgroup
// have in total. Sizes are zero if they are unknown.
type Share struct {
	Size    Size
	Machine Size
	// CgroupLimit is the cgroup's memory limit, and is set only if that limit is below the machine's memory. The
	// field Cgroup names the cgroup that has this limit.
	CgroupLimit Size
	Cgroup      string
}

// ShareOf returns a Share for a daemon that may use "size" bytes of memory. It fills in the memory limits of the
// machine and of the cgroup.
func ShareOf(size Size) Share {
	machine, _ := memlimit.FromSystem()
	share := Share{Size: size, Machine: Size(machine)}
	if limit, source := Available(); source == Cgroup {
		share.CgroupLimit = limit
		share.Cgroup = limitingCgroup(os.DirFS("/"), limit)
	}
	return share
}

// limitingCgroup returns the name of the cgroup that imposes the given memory limit on this process. That is the
// process's own cgroup or an ancestor. If several of them have this limit, the outermost wins. With cgroup v1, the
// result is always the process's own cgroup.
func limitingCgroup(root fs.FS, limit Size) (name string) {
	cgroups, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(cgroups)) {
		line = strings.TrimSpace(line)
		if _, own, v1 := strings.Cut(line, ":memory:"); v1 {
			return own
		}
		own, v2 := strings.CutPrefix(line, "0::")
		if !v2 {
			continue
		}
		name = own
		for dir := path.Join(cgroupMount, own); strings.HasPrefix(dir, cgroupMount); dir = path.Dir(dir) {
			if wholeMiB(Size(lower(readLimit(root, dir, "memory.max"), readLimit(root, dir, "memory.high")))) == limit {
				name = path.Join("/", strings.TrimPrefix(dir, cgroupMount))
			}
		}
	}
	return name
}

// readLimit reads a limit from a cgroup file. It returns 0 if the file is missing or says "max".
func readLimit(root fs.FS, dir, file string) uint64 {
	text, _ := fs.ReadFile(root, path.Join(dir, file))
	limit, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	return limit
}

type shareKey struct{}

// WithShare attaches a daemon's memory limits to its context, so that the daemon can report them to the placement
// driver.
func WithShare(ctx context.Context, share Share) context.Context {
	return context.WithValue(ctx, shareKey{}, share)
}

// ShareFrom returns the memory limits that WithShare has attached to ctx, or the zero Share.
func ShareFrom(ctx context.Context) Share {
	share, _ := ctx.Value(shareKey{}).(Share)
	return share
}
