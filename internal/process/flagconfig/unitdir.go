package flagconfig

import (
	"fmt"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/text/input"
)

// checkUnitDir fails if the user's configuration and the systemd unit name different data directories. The unit's
// command line would win, so the daemon would store data on a disk that the user did not intend.
//
// The conflict is tolerated if the unit's directory already holds data. An existing installation can thus always
// restart.
func (l *Loader) checkUnitDir(f *pflag.Flag, source, overridden string) error {
	if l.unitDir == "" || l.sources[f.Name] != commandLine || f.Value.String() != l.unitDir {
		return nil
	}
	if dir, err := input.Path(overridden, func(string) {}); (err == nil && sameDir(dir, l.unitDir)) || hasData(l.unitDir) {
		return nil
	}
	return fmt.Errorf("%s: %s is %q, but the systemd unit keeps the data in %s: mount the disk there and remove this setting, "+
		"or change ExecStart and ReadWritePaths with systemctl edit", source, f.Name, overridden, l.unitDir)
}

func sameDir(a, b string) bool {
	a, errA := filepath.EvalSymlinks(a)
	b, errB := filepath.EvalSymlinks(b)
	return errA == nil && errB == nil && a == b
}

func hasData(dir string) bool {
	used, _ := diskspace.HoldsFiles(dir) // an unreadable directory counts as unused
	return used
}
