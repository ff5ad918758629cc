package bundle

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
)

// checkExistingBackup keeps a machine that takes over the backup from starting another one under the same path.
func (in *installation) checkExistingBackup() error {
	b := in.bundle
	takesOver := b.Backup != nil && b.Backup.Location == b.Handover.ExistingBackup && (in.first || !slices.Contains(in.record.Started, backupUnit))
	if takesOver && in.lacksBackup(b.Backup.Location) {
		return b.Backup.MissingOn(b.Host)
	}
	return nil
}

// lacksBackup reports whether a directory is missing or empty. One that cannot be read counts as present, because a
// network file system may refuse root.
func (t *Target) lacksBackup(dir string) bool {
	used, err := diskspace.HoldsFiles(t.Root + dir)
	return !used && err == nil
}

// MissingOn returns the error for a machine that must take over the backup, but does not find it.
func (b *Backup) MissingOn(host string) error {
	return fmt.Errorf("%s must take over the backup, but has none in %s: mount the backup's volume there. "+
		"If the backup is lost, give replace-machine or retire-machine the flag --new-backup", host, b.Location)
}

// prepareBackupDir creates the backup's directory, and gives it to the user that runs the daemons. If the directory
// already has files, its owner is not changed, because those files may be unrelated to the backup.
func (in *installation) prepareBackupDir() error {
	dir := in.Root + in.bundle.Backup.Location
	if err := makeReadableDir(dir); err != nil {
		return err
	}
	var stat syscall.Stat_t
	// If the directory already has the right owner, return without listing its files. On a network file system, even
	// root may lack permission to list them.
	if syscall.Stat(dir, &stat) == nil && int(stat.Uid) == in.UID {
		return nil
	}
	used, err := diskspace.HoldsFiles(dir)
	if err == nil && !used {
		err = errors.Join(os.Chmod(dir, 0o700), os.Chown(dir, in.UID, in.GID))
	}
	if err != nil {
		return fmt.Errorf("%w: make the user miruvor (ID %d) the owner of the backup's directory", err, in.UID)
	}
	return nil
}

// removeBackupDropIn cleans up after the backup has moved from a directory to S3. It removes the systemd drop-in file
// that names the directory. With that file, systemd would refuse to start the backup service once the directory is
// gone.
func (in *installation) removeBackupDropIn() error {
	if backup := in.bundle.Backup; backup == nil || backup.S3 == nil || !exists(in.Root+backupDropInFile) {
		return nil
	}
	former, err := os.ReadFile(in.Root + backupDropInFile)
	if err != nil {
		return err
	}
	if err := in.saveCopy(backupDropInFile, former); err != nil {
		return err
	}
	return os.Remove(in.Root + backupDropInFile)
}

// backupIsLocal reports whether the backup's directory shares a file system with "/" or with the cluster's data. If
// so, the backup's volume is probably not mounted.
func (in *installation) backupIsLocal() bool {
	backup := in.bundle.Backup
	if backup == nil || backup.S3 != nil {
		return false
	}
	return diskspace.IsOnOwnDisk(in.Root, backup.Location)
}

// backupOwnerHint returns advice to run chown if the backup's directory has the wrong owner, which can make the
// backup service fail. Otherwise it returns "". Changing the owner is left to the administrator, because the
// directory may hold unrelated files.
func (in *installation) backupOwnerHint() string {
	var stat syscall.Stat_t
	backup := in.bundle.Backup
	if backup.S3 != nil || syscall.Stat(in.Root+backup.Location, &stat) != nil || int(stat.Uid) == in.UID {
		return ""
	}
	return fmt.Sprintf("\n%s belongs to the user ID %d, and miruvor has %d here: run chown -R miruvor: %[1]s", backup.Location, stat.Uid, in.UID)
}
