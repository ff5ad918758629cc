package cli

import (
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/process/flagconfig"
)

// usableDataDir returns the given directory if it can be written, and otherwise a directory in the user's home.
func usableDataDir(dir string) string {
	home, err := os.UserHomeDir()
	if err != nil || (os.MkdirAll(dir, 0o755) == nil && unix.Access(dir, unix.W_OK) == nil) {
		return dir
	}
	return filepath.Join(home, ".local", "state", "miruvor", "playground")
}

// unsetDaemonVariables removes the daemons' settings from the environment, so that the local cluster of `miructl
// playground` does not inherit the configuration of a real cluster.
func unsetDaemonVariables() {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, flagconfig.Prefix) {
			_ = os.Unsetenv(name)
		}
	}
}
