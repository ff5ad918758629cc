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

// Backup returns the settings of the continuous backup, or nil if the directory's plan has no backup. The error is
// fs.ErrNotExist if there is no plan.
func (d Dir) Backup() (*Backup, error) {
	s, err := d.load()
	return s.Backup, err
}

// InstalledRecipient returns the backup's public key from this machine's last bundle, even if backup.env was edited
// since. It returns "" if the key is unknown. Only root can read the file that records the key.
func InstalledRecipient() string {
	r, _ := new(Target).readRecord(recordFile)
	return r.Recipient
}

// RotateBackupKey generates a new backup key, and writes bundles that make the machines encrypt the backup with that
// key.
func (d Dir) RotateBackupKey() (Result, error) {
	return d.update(func(s *State) (err error) {
		if s.Backup == nil {
			return errors.New("the plan has no backup: add one with miructl cluster init --backup")
		}
		s.Backup.Recipient, err = d.addBackupKey()
		return err
	})
}

// recipient returns the backup's public key. It takes the key from the former plan, or else from the key file, or
// else creates a new key. Once the plan has the public key, the administrator may keep the secret key file elsewhere.
func (d Dir) recipient(former *Backup) (string, error) {
	if former != nil {
		return former.Recipient, nil
	}
	if _, recipients, err := d.readBackupKeys(); err != nil || len(recipients) > 0 {
		return cmp.Or(recipients...), err
	}
	return d.addBackupKey()
}

// addBackupKey generates a key and puts it at the top of the key file. The former keys stay, so that this one file
// also decrypts all older backups.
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

// checkBackupKey fails if the directory has a key file that cannot decrypt the plan's backup. Without this check, an
// administrator would rely on a file that is useless for a restore.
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
