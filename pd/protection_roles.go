package pd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// roleMarker names an empty file in the data directory, which exists if the driver last ran with --tls-require-role.
// It lets the next start detect that the flag was dropped by mistake. The marker cannot be an etcd key, because it
// must be checked before etcd starts to accept clients.
const roleMarker = "tls-require-role"

// checkRoleKept refuses to start without --tls-require-role if the driver last ran with that flag. Without the flag,
// etcd would accept the certificates of ordinary clients. An administrator would not notice, because everything keeps
// working. Turning TLS off entirely is allowed, because that change is obvious.
func (c Config) checkRoleKept() error {
	if !c.TLS.Enabled() || c.TLS.RequireRole || c.Insecure {
		return nil
	}
	marker := filepath.Join(c.DataDir, roleMarker)
	switch _, err := os.Stat(marker); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("--data-dir: %w", err)
	}
	return fmt.Errorf("this placement driver last ran with --tls-require-role, and without it a client could read and change the users in etcd: "+
		"set the flag again, or remove %s if you accept that", marker)
}

// recordRole creates a marker file if --tls-require-role is set, and removes the file otherwise. The next start can
// thus detect that the flag was dropped. The file is in the data directory, so call recordRole only after the
// embedded etcd has locked that directory.
func (c Config) recordRole() error {
	marker := filepath.Join(c.DataDir, roleMarker)
	if c.TLS.RequireRole {
		return durable.WriteFile(marker, nil, 0o600)
	}
	if err := os.Remove(marker); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
