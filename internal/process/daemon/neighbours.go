package daemon

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// neighbours returns the names of the other Miruvor daemons that run on this machine, according to /proc. "self" is
// the PID of this process. If sameCgroup is true, only daemons in the cgroup of this process are returned.
func neighbours(proc fs.FS, self int, sameCgroup bool) (names []string) {
	read := func(pid, file string) string {
		text, _ := fs.ReadFile(proc, path.Join(pid, file)) // the process may have ended
		return strings.TrimSpace(string(text))
	}
	own := strconv.Itoa(self)
	pids, _ := fs.Glob(proc, "[0-9]*")
	for _, pid := range pids {
		name := read(pid, "comm")
		if pid == own || !strings.HasPrefix(name, "miruvor-") || slices.Contains(names, name) {
			continue
		}
		if !sameCgroup || read(pid, "cgroup") == read(own, "cgroup") {
			names = append(names, name)
		}
	}
	return names
}
