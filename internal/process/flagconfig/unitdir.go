package flagconfig

import (
	"fmt"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/text/input"
)

// checkUnitDir fails if the user has configured a directory, but the command line of the systemd unit overrides it.
// The user has not seen that command line, and the daemon would store data on an unintended disk.
//
// The check passes if the unit's directory already holds data, so that a restart never causes an outage.
func (l *Loader) checkUnitDir(f *pflag.Flag, source, overridden string) error {
	if l.unitDir == "" || l.sources[f.Name] != commandLine || f.Value.String() != l.unitDir {
		return nil
	}
	if dir, err := input.Path(overridden, func(string) {}); err == nil && sameDir(dir, l.unitDir) || hasData(l.unitDir) {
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
