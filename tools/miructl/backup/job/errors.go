package job

import (
	"errors"

	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/backup/s3"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// errNoChange is returned by a ChangeAccess callback to leave the access policy unchanged.
var errNoChange = errors.New("no change")

// backupError wraps known errors from the packages backup and s3, so that miructl exits with the right code.
func backupError(err error) error {
	for _, no := range []error{backup.ErrDamaged, backup.ErrPruned, backup.ErrNoBackup, backup.ErrNotEmpty, backup.ErrConflict, backup.ErrUserConflict} {
		if errors.Is(err, no) {
			return exit.Negative(err)
		}
	}
	if errors.Is(err, s3.ErrUnreachable) {
		return exit.Unreachable(err)
	}
	return err
}

// standbyError wraps known errors so that miructl exits with the right code. It handles the errors about standby
// clusters, and passes the rest to backupError.
func standbyError(err error) error {
	for _, no := range []error{backup.ErrChainEnded, backup.ErrTakenOver, backup.ErrNoStandby, backup.ErrIsStandby} {
		if errors.Is(err, no) {
			return exit.Negative(err)
		}
	}
	return backupError(err)
}
