package job

import (
	"errors"

	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/backup/s3"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// errNoChange ends an edit of the policy without a write.
var errNoChange = errors.New("no change")

// backupError marks the errors of packages backup and s3 that have an exit code of their own.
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

// standbyError is backupError for the commands that work on a standby or change the mode.
func standbyError(err error) error {
	for _, no := range []error{backup.ErrChainEnded, backup.ErrTakenOver, backup.ErrNoStandby, backup.ErrIsStandby} {
		if errors.Is(err, no) {
			return exit.Negative(err)
		}
	}
	return backupError(err)
}
