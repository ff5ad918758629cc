package client

import (
	"context"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// ReportBackup reports the progress of a continuous backup to the placement driver.
func (p Placement) ReportBackup(ctx context.Context, status *pdpb.BackupStatus) error {
	return p.ReportBackupProcess(ctx, nil, status)
}

// ReportBackupProcess tells the placement driver that a backup process is running, and how far its backup has got.
// The status is nil if the process has no progress to report. The method fills in process.OnOwnDisk.
func (p Placement) ReportBackupProcess(ctx context.Context, process *pdpb.BackupProcess, status *pdpb.BackupStatus) error {
	if filepath.IsAbs(process.GetLocation()) {
		process.OnOwnDisk = diskspace.IsOnOwnDisk("", process.Location)
	}
	_, err := placement(ctx, p, "report backup", pdpb.PlacementClient.ReportBackup, &pdpb.ReportBackupRequest{Backup: status, Process: process})
	return err
}

// ForgetBackup clears the health issue of a continuous backup that was stopped for good.
func (p Placement) ForgetBackup(ctx context.Context, location string) error {
	_, err := placement(ctx, p, "forget backup", pdpb.PlacementClient.ForgetBackup, &pdpb.ForgetBackupRequest{Location: location})
	return err
}
