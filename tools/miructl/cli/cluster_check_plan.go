package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/miruvor/miruvor/tools/miructl/backup/job"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/checklist"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// findMachinePlan ignores a directory that is missing or belongs to another user. If --dir has named it,
// findBackupPlan refuses that.
func findMachinePlan(dir bundle.Dir) checklist.MachinePlan {
	s, err := dir.State()
	if !dir.HasPlan() || errors.Is(err, fs.ErrPermission) {
		return checklist.MachinePlan{}
	}
	return checklist.MachinePlan{State: s, Dir: dir, Err: err}
}

// findBackupPlan returns the location and encryption keys that the backup is expected to have. It uses the first
// available source:
//  1. The flags --dir and --identity.
//  2. The default directory of `cluster init`.
//  3. What `cluster install` has saved on this machine.
func findBackupPlan(dir bundle.Dir, dirGiven bool, keys *identityFlag) (plan checklist.BackupPlan, err error) {
	keysGiven := len(keys.files) > 0
	switch b, err := dir.Backup(); {
	case dirGiven && err != nil:
		return plan, exit.Misuse(fmt.Errorf("--dir must name the directory that miructl cluster init wrote: %w", err))
	case !dirGiven && keysGiven:
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
		plan = checklist.BackupPlan{Source: "this machine's bundle", Recipient: keyID(bundle.InstalledRecipient())}
	case b == nil || err != nil:
		plan.Err = err
	default:
		plan = planOf(dir, b)
	}
	if !keysGiven {
		return plan, nil
	}
	plan = withSecretKeys(plan, keys)
	if plan.Err == nil && len(plan.SecretKeys) == 0 {
		return plan, exit.Misuse(errors.New("--identity is empty: name a file; is a variable empty?"))
	}
	return plan, plan.Err
}

// planOf returns what `cluster check` expects of the backup. The location and the public key come from b, and the
// secret keys from the key file in dir.
func planOf(dir bundle.Dir, b *bundle.Backup) checklist.BackupPlan {
	plan := checklist.BackupPlan{Source: "the plan in " + string(dir), Location: job.ReportedName(b.Location), Recipient: keyID(b.Recipient)}
	plan = withSecretKeys(plan, &identityFlag{files: fileList{dir.BackupKey()}})
	if errors.Is(plan.Err, fs.ErrNotExist) {
		plan.Err = fmt.Errorf("%s is missing", dir.BackupKey())
	}
	return plan
}

func withSecretKeys(plan checklist.BackupPlan, keys *identityFlag) checklist.BackupPlan {
	ids, err := keys.read()
	plan.KeyFile, plan.SecretKeys, plan.Err = strings.Join(keys.files, " or "), ids.Recipients().KeyIDs(), err
	return plan
}

// keyID returns the ID of a public key, or "" if the text is not a public key.
func keyID(recipient string) string {
	parsed, err := parseRecipients("", recipient)
	if err != nil {
		return ""
	}
	return parsed.KeyIDs()[0]
}
