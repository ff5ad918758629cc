package pd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// roleMarker is an empty file in the data directory. It says that the embedded etcd last ran with --tls-require-role.
// A record in etcd would not do: reading it requires starting etcd, which would already be open to clients by then.
const roleMarker = "tls-require-role"

// checkRoleKept refuses a start that drops --tls-require-role. Such a start would open etcd to the certificates of
// clients, and go unnoticed because everything else keeps working. A start without any TLS is allowed, because it
// cannot go unnoticed.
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

// recordRole creates the file roleMarker if --tls-require-role is set, and removes it otherwise. The embedded etcd
// must already hold the lock of the data directory.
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
