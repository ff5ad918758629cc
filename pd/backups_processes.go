package pd

import (
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// backupProcessShown is how long a backup process stays listed after a report. The time covers two report
	// intervals.
	backupProcessShown    = 25 * time.Second
	maxBackupProcesses    = 4 * maxBackups
	maxBackupProcessBytes = 8 << 10
)

// backupProcesses holds the recent reports of backup processes, including spare processes that wait to take over.
// Each report is immutable. The reports are not stored in etcd, because they only show what is running now.
type backupProcesses struct {
	mu  sync.Mutex
	all []*pdpb.BackupProcess // the oldest first
}

// note stores the report of a backup process, in place of that process's previous report.
func (b *backupProcesses) note(p *pdpb.BackupProcess, now time.Time) {
	if proto.Size(p) > maxBackupProcessBytes {
		return
	}
	p.Name, p.ReceivedMs = plainText(p.Name), uint64(now.UnixMilli())
	b.mu.Lock()
	defer b.mu.Unlock()
	b.all = slices.DeleteFunc(b.all, func(known *pdpb.BackupProcess) bool {
		// Delete the previous report of the same process. Processes in two containers can have the same name, so
		// compare the IDs of their encryption keys too. If the keys differ, both processes stay listed.
		return known.Location == p.Location && known.Name == p.Name && slices.Equal(known.KeyIds, p.KeyIds) && known.WrittenMs <= p.WrittenMs
	})
	b.all = append(b.all, p)
	b.all = b.all[max(0, len(b.all)-maxBackupProcesses):]
}

// addTo fills in the Processes of each backup in the cluster status. It lists the processes that have recently
// reported for that backup's location.
func (b *backupProcesses) addTo(status *pdpb.ClusterStatusResponse, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, backup := range status.Backups {
		for _, p := range b.all {
			if p.Location == backup.Location && now.Sub(time.UnixMilli(int64(p.ReceivedMs))).Abs() <= backupProcessShown {
				backup.Processes = append(backup.Processes, p)
			}
		}
	}
}
