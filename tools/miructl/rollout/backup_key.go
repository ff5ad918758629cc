package rollout

import (
	"context"
	"os"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// RotateBackupKey generates a new key for the backup's encryption, and puts it into the machines' bundles.
func (r *Rollout) RotateBackupKey(ctx context.Context) (Outcome, error) {
	return r.Change(ctx, func() (bundle.Result, error) {
		_, missing := os.Stat(r.Dir.BackupKey())
		result, err := r.Dir.RotateBackupKey()
		if err == nil {
			r.announceBackupKey(missing == nil)
		}
		return result, err
	})
}

// announceBackupKey tells the administrator to copy the new key to a safe place. It runs before the bundles are
// installed, because the backup may already use the new key when an installation fails and ends the command.
func (r *Rollout) announceBackupKey(hasFormerKeys bool) {
	r.sayf("%s has a new key. Copy it to a safe place now, and to each standby cluster.", r.Dir.BackupKey())
	if !hasFormerKeys {
		r.sayf("It lacks the former keys, which earlier backups need: do not overwrite a copy that has them.")
	}
}
