package bundle

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
)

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
	return sameDevice(in.Root+backup.Location, in.Root+dataDir) || sameDevice(in.Root+backup.Location, in.Root+"/")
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
