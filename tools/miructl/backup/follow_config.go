package backup

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Defaults and limits of a backup process.
const (
	DefaultEvery     = 10 * time.Second
	DefaultKeep      = 7 * 24 * time.Hour
	DefaultBaseEvery = 24 * time.Hour
	// minEvery is the shortest interval between incremental backups. Each backup takes a cut, and shards limit
	// how often they pause writes for cuts. For example, after a 5 ms pause, a shard refuses further cuts
	// for 95 ms (B5).
	minEvery = 100 * time.Millisecond
	// maxEvery is the longest interval between incremental backups. It is well within the time for which shards keep
	// their history of changes (B8).
	maxEvery = time.Hour

	// idleInterval is how often a waiting backup process shows that it is alive, by calling FollowOptions.Report or
	// FollowOptions.Idle.
	idleInterval = DefaultEvery

	// clockTolerance is how far two clocks may differ before one of them counts as wrong.
	clockTolerance = 5 * time.Second

	// maxRetryPause bounds the time between a failed incremental backup and the next attempt.
	maxRetryPause = 10 * time.Second
	// maxBasePause bounds the time between a failed full backup and the next attempt. That pause starts at the
	// interval of the incremental backups, and doubles with each failure.
	maxBasePause = 30 * time.Minute
	// maxExtraWait caps the backoff between two backup processes that compete for one location. Each time a process
	// is replaced by the other, it waits longer before it takes over again.
	maxExtraWait = 10 * time.Minute

	// prunesPerBase is how many times pruning is tried in the interval between two bases. Each attempt lists the whole
	// location.
	prunesPerBase = 24
	// The backup process regularly lists its files to check that none is lost. These constants set the pause after
	// each check:
	//
	//	checkIntervals*min(Every, DefaultEvery) + checkPausePerName*(number of files listed)
	//
	// S3 lists 1,000 files per request, so the checks average one request in 5 s, however large the location is.
	checkIntervals    = 3
	checkPausePerName = 5 * time.Millisecond
	// checksumBytesPerSecond limits how fast a backup process downloads its own files to verify their checksums. The
	// limit amounts to 5.3 GiB a day. The process also waits one extra second per file, which limits the requests for
	// small files.
	checksumBytesPerSecond = 64 << 10
	// A backup process downloads its files at a limited rate to verify their checksums. Time without downloads earns
	// credit, which the process may spend in one burst. maxChecksumCredit caps this credit.
	maxChecksumCredit = 15 * time.Minute
)

// FollowOptions say what Follow writes and keeps.
type FollowOptions struct {
	// Options configure the full backups. Their fields Cluster, Excluded and Recipients also apply to the incremental
	// backups.
	Options
	// Every is the interval between incremental backups, and BaseEvery is the interval between full backups.
	// BaseEvery defaults to a day, or to the retention if that is less.
	Every, BaseEvery time.Duration
	// Keep, unless it is zero, extends the location's [Retention] when the process starts. It never shortens it.
	Keep time.Duration
	// Users says that the backup includes the cluster's users. If it is false, Follow refuses to continue a backup
	// that has users, because the saved users would become outdated.
	Users bool

	// ConfirmCluster, if set, must fail unless the routers still belong to the cluster named in Options.Cluster.
	// Follow calls it before starting a new series of incremental backups.
	//
	// Follow starts a new series when a router says that the needed changes are no longer stored (HISTORY_GONE). But
	// a router that has joined another cluster gives the same answer. Without this check, Follow would then back up
	// the wrong cluster.
	ConfirmCluster func(context.Context) error
	// Attach, if set, reads the settings and users before each incremental backup. Anything missing from its result
	// counts as unchanged.
	Attach func(context.Context) Attachments
	// Namespaces, if set, returns the cluster's namespaces, or nil if no placement driver answers.
	Namespaces func(context.Context) []*pdpb.Namespace
	// AccessRevision, if set, says how current the users and namespaces from FollowOptions.Attach are. They must
	// include all changes up to the returned revision of the access policy. Each incremental backup records this
	// revision.
	AccessRevision func() uint64
	// Report, if set, receives the status after each incremental backup and each failure. During a long wait between
	// two backups, it is also called when Status.HasBase changes, for example when the first full backup completes.
	Report func(context.Context, Status)
	// Idle, if set, is called every 10 s while the process waits for its next incremental backup, or for another
	// backup process to stop.
	Idle func(context.Context, Status)
	// Log, if set, receives a message when Follow writes a full backup, prunes files, or takes over from another
	// backup process. Both Log and Warn must be safe for concurrent use.
	Log func(message string)
}

// Status describes the progress of a backup process.
type Status struct {
	// Newest is the newest incremental backup that this process has written or has found at the location. It is nil
	// if there is none.
	Newest *Delta
	// HasBase is true if there is a usable base for the newest incremental backup. Without one, the newest state cannot
	// be restored.
	HasBase bool
	// Written is the time of the last incremental backup that the process has written itself. It is zero in a spare.
	Written time.Time
	// NeedsFormerKey is true if restoring the newest state needs files that were written before the encryption keys
	// were changed.
	NeedsFormerKey bool
	// Err is set if one of three tasks has failed in its latest attempt: the incremental backup, the full backup, or
	// the check for lost files. It also reports clocks that disagree, and pruning that waits for a retention.
	Err error
	// Gap is the latest known period that the backup does not cover. A restore cannot reach any time within it. Gap
	// is zero if there is no such period.
	Gap Gap
}

// Gap describes a period that cannot be restored, because the series of incremental backups was interrupted or a file
// is damaged. End is the end of that period.
type Gap struct {
	End   time.Time
	Cause string
}

func (o FollowOptions) withDefaults() FollowOptions {
	o.Every = cmp.Or(o.Every, DefaultEvery)
	if o.ConfirmCluster == nil {
		o.ConfirmCluster = func(context.Context) error { return nil }
	}
	if o.Attach == nil {
		o.Attach = func(context.Context) Attachments { return nil }
	}
	if o.Report == nil {
		o.Report = func(context.Context, Status) {}
	}
	if o.Idle == nil {
		o.Idle = func(context.Context, Status) {}
	}
	if o.Log == nil {
		o.Log = func(string) {}
	}
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	return o
}

// Validate checks the intervals. Its error names the flag that has the wrong value.
func (o FollowOptions) Validate() error {
	switch o = o.withDefaults(); {
	case o.Every < minEvery || o.Every > maxEvery:
		return fmt.Errorf("--every %v: choose from %v to %v", o.Every, minEvery, maxEvery)
	case o.Keep != 0 && o.Keep < o.Every:
		return fmt.Errorf("--keep %v: choose at least --every, which is %v", o.Keep, o.Every)
	case o.BaseEvery != 0 && o.BaseEvery < o.Every:
		return fmt.Errorf("--base-every %v: choose at least --every, which is %v", o.BaseEvery, o.Every)
	}
	return nil
}
