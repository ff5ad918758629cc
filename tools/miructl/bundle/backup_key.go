package bundle

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// Backup returns the settings of the continuous backup from cluster.json, or nil if no backup is configured. The
// error is fs.ErrNotExist if that file is missing.
func (d Dir) Backup() (*Backup, error) {
	s, err := d.load()
	return s.Backup, err
}

// InstalledRecipient returns the recipient (the backup's public encryption key) that `cluster install` last set up on
// this machine. It ignores later manual changes of the backup's settings. It returns "" if the key is unknown, or if
// the caller is not root.
func InstalledRecipient() string {
	r, _ := new(Target).readRecord(recordFile)
	return r.Recipient
}

// RotateBackupKey adds a key to backup.key, and rewrites the bundles for it. In between it calls distribute. If that
// fails, the plan keeps its key, so that no later command installs one that a standby lacks.
func (d Dir) RotateBackupKey(distribute func(hasFormerKey bool) error) (Result, error) {
	return d.update(func(s *State) (err error) {
		if s.Backup == nil {
			return errors.New("the plan has no backup: add one with miructl cluster init --backup")
		}
		existed := exists(d.BackupKey())
		hasFormerKey := existed && d.checkBackupKey(s.Backup) == nil
		if s.Backup.Recipient, err = d.addBackupKey(); err != nil {
			return err
		}
		if err = distribute(hasFormerKey); err != nil && !existed {
			return errors.Join(err, os.Remove(d.BackupKey())) // It opens no backup.
		}
		return err
	})
}

// recipient returns the public key for encrypting the backup. If a backup was already configured, it keeps its key,
// even if the administrator has moved the file backup.key away. A new backup uses the first key in that file, or else
// a new key pair.
func (d Dir) recipient(former *Backup) (string, error) {
	if former != nil {
		return former.Recipient, nil
	}
	if _, recipients, err := d.readBackupKeys(); err != nil || len(recipients) > 0 {
		return cmp.Or(recipients...), err
	}
	return d.addBackupKey()
}

// addBackupKey generates a key pair for encrypting the backup, and returns the public key. It puts the secret key at
// the top of the file backup.key. The former keys stay, so that this one file also decrypts all older backups.
func (d Dir) addBackupKey() (recipient string, err error) {
	former, _, err := d.readBackupKeys()
	if err != nil {
		return "", err
	}
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return "", err
	}
	text := fmt.Appendf(nil, "# public key: %s\n%s\n%s", key.Recipient(), key, former)
	return key.Recipient().String(), durable.WriteFile(d.BackupKey(), text, 0o600)
}

// checkBackupKey fails if no secret key in the file backup.key can decrypt the given backup. Otherwise an
// administrator would rely on a file that is useless for a restore. A missing file is not an error.
func (d Dir) checkBackupKey(b *Backup) error {
	if b == nil {
		return nil
	}
	_, recipients, err := d.readBackupKeys()
	if len(recipients) > 0 && !slices.Contains(recipients, b.Recipient) {
		return fmt.Errorf("%s cannot open the backup, which the plan encrypts for %s: "+
			"add that key to the file, or run miructl cluster rotate-backup-key", d.BackupKey(), b.Recipient)
	}
	return err
}

// readBackupKeys returns the text of the backup key file and its public keys. Both are empty if the file is missing.
func (d Dir) readBackupKeys() (text string, recipients []string, err error) {
	raw, err := os.ReadFile(d.BackupKey())
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil, nil
	}
	if err != nil {
		return "", nil, err
	}
	for line := range strings.Lines(strings.TrimPrefix(string(raw), "\ufeff")) {
		text += strings.TrimSpace(line) + "\n"
	}
	// The parser's error is dropped, because it may quote a secret key.
	keys, _ := age.ParseIdentities(strings.NewReader(text))
	for _, key := range keys {
		if key, ok := key.(*age.X25519Identity); ok {
			recipients = append(recipients, key.Recipient().String())
		}
	}
	if len(recipients) == 0 {
		return "", nil, fmt.Errorf("%s cannot be read: save it as UTF-8, with one key or # comment on each line. "+
			"Do not delete it, because it may be the only key of a backup", d.BackupKey())
	}
	return text, recipients, nil
}
