package meta

import (
	"context"
	"time"
)

// backupsKey holds the last reports of continuous backups. It needs no feature level, because a driver that does not
// know this key never reads it.
const backupsKey = root + "backups"

// Backup is the last report of a continuous backup; see pdpb.BackupStatus.
type Backup struct {
	Location  string        `json:"location"`
	Interval  time.Duration `json:"interval"`
	Newest    time.Time     `json:"newest,omitzero"`
	LacksBase bool          `json:"lacks_base,omitempty"`
	Error     string        `json:"error,omitempty"`
	Broken    time.Time     `json:"broken,omitzero"`
	BrokenBy  string        `json:"broken_by,omitempty"`
	Standby   bool          `json:"standby,omitempty"`
	// Since is the time of the first report.
	Since time.Time `json:"since"`
}

// ReadBackups returns the continuous backups that have reported, and were not forgotten.
func (t *Term) ReadBackups(ctx context.Context) (all []Backup, err error) {
	err = t.readJSON(ctx, backupsKey, &all)
	return all, err
}

// WriteBackups replaces the stored reports of continuous backups.
func (t *Term) WriteBackups(ctx context.Context, all []Backup) error {
	return t.writeJSON(ctx, backupsKey, all)
}
