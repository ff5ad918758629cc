package bundle

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
)

// prepareBackupDir creates the backup's directory. If the directory is empty, the user that runs the daemons becomes
// its owner.
func (in *installation) prepareBackupDir() error {
	dir := in.Root + in.bundle.Backup.Location
	if err := makeReadableDir(dir); err != nil {
		return err
	}
	var stat syscall.Stat_t
	// Leave the directory alone if its owner is already right, because root may have no access on a network file
	// system.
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

// removeBackupDropIn removes the systemd drop-in for the backup's directory after the backup has moved to S3. With
// the drop-in, systemd would refuse to start the backup service once that directory is gone.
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

// backupIsLocal reports whether the backup's directory is on the file system of the data or of the system. That
// usually means that a mount is missing.
func (in *installation) backupIsLocal() bool {
	backup := in.bundle.Backup
	if backup == nil || backup.S3 != nil {
		return false
	}
	return sameDevice(in.Root+backup.Location, in.Root+dataDir) || sameDevice(in.Root+backup.Location, in.Root+"/")
}

// backupOwnerHint returns advice for the case that the backup service fails because the backup's directory belongs to
// another user. The installation does not change the owner itself, because the directory may hold unrelated files.
func (in *installation) backupOwnerHint() string {
	var stat syscall.Stat_t
	backup := in.bundle.Backup
	if backup.S3 != nil || syscall.Stat(in.Root+backup.Location, &stat) != nil || int(stat.Uid) == in.UID {
		return ""
	}
	return fmt.Sprintf("\n%s belongs to the user ID %d, and miruvor has %d here: run chown -R miruvor: %[1]s", backup.Location, stat.Uid, in.UID)
}
