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

// Backup returns the continuous backup of the directory's plan, or nil if it has none. The error is
// fs.ErrNotExist if there is no plan.
func (d Dir) Backup() (*Backup, error) {
	s, err := d.load()
	return s.Backup, err
}

// InstalledRecipient returns the public key of the backup as this machine's last bundle had it,
// whatever backup.env says. It is empty if that is unknown, as it is to all users but root.
func InstalledRecipient() string {
	r, _ := new(Target).readRecord(recordFile)
	return r.Recipient
}

// RotateBackupKey makes a new key, and writes bundles that encrypt for it.
func (d Dir) RotateBackupKey() (Result, error) {
	return d.update(func(s *State) (err error) {
		if s.Backup == nil {
			return errors.New("the plan has no backup: add one with miructl cluster init --backup")
		}
		s.Backup.Recipient, err = d.addBackupKey()
		return err
	})
}

// recipient returns the public key of the backup. Once the plan has it, the secret key may be elsewhere.
func (d Dir) recipient(former *Backup) (string, error) {
	if former != nil {
		return former.Recipient, nil
	}
	if _, recipients, err := d.readBackupKeys(); err != nil || len(recipients) > 0 {
		return cmp.Or(recipients...), err
	}
	return d.addBackupKey()
}

// addBackupKey keeps the former keys in the file, so that this one file opens every chain.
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

// checkBackupKey refuses a file that would be taken for the key of the backup, and is not.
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

// readBackupKeys returns the text of the file and its public keys, or nothing if it is missing.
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
	keys, _ := age.ParseIdentities(strings.NewReader(text)) // its error may quote a key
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
