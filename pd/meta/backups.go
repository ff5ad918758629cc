package meta

import (
	"context"
	"time"
)

// backupsKey holds the latest status of each continuous backup.
const backupsKey = root + "backups"

// Backup is the latest status that a continuous backup has reported to the driver. pdpb.BackupStatus explains the
// fields.
type Backup struct {
	Location  string        `json:"location"`
	Interval  time.Duration `json:"interval"`
	Newest    time.Time     `json:"newest,omitzero"`
	LacksBase bool          `json:"lacks_base,omitempty"`
	Error     string        `json:"error,omitempty"`
	Broken    time.Time     `json:"broken,omitzero"`
	BrokenBy  string        `json:"broken_by,omitempty"`
	Standby   bool          `json:"standby,omitempty"`
	// Since is when the placement driver received the first status report about this continuous backup.
	Since time.Time `json:"since"`
}

// ReadBackups returns the last report of each continuous backup, except those removed with `miructl backup forget`.
func (t *Term) ReadBackups(ctx context.Context) (all []Backup, err error) {
	err = t.readJSON(ctx, backupsKey, &all)
	return all, err
}

// WriteBackups replaces the stored reports of continuous backups.
func (t *Term) WriteBackups(ctx context.Context, all []Backup) error {
	return t.writeJSON(ctx, backupsKey, all)
}
