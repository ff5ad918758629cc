package rollout

import (
	"context"

	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// RotateBackupKey generates a new encryption key for backups. The machines get it once awaitCopies has succeeded.
func (r *Rollout) RotateBackupKey(ctx context.Context, awaitCopies func() error) (Outcome, error) {
	return r.Change(ctx, func() (bundle.Result, error) {
		return r.Dir.RotateBackupKey(func(hasFormerKey bool) error {
			r.announceBackupKey(hasFormerKey)
			return awaitCopies()
		})
	})
}

// announceBackupKey tells the administrator to copy the new encryption key to a safe place. Call it before the key is
// installed on the machines. Otherwise, if the installation failed halfway, backups could be encrypted with a key
// that the administrator was never told to save.
func (r *Rollout) announceBackupKey(hasFormerKeys bool) {
	r.sayf("%s has a new key. Copy it to a safe place now, and to each standby cluster.", r.Dir.BackupKey())
	if !hasFormerKeys {
		r.sayf("It lacks the former keys, which earlier backups need: do not overwrite a copy that has them.")
	}
}
