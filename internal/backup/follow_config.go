package backup

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// Defaults and limits of a backup process.
const (
	DefaultEvery     = 10 * time.Second
	DefaultKeep      = 7 * 24 * time.Hour
	DefaultBaseEvery = 24 * time.Hour
	// After a pause of 5 ms a shard refuses cuts for 95 ms (B5).
	minEvery = 100 * time.Millisecond
	// maxEvery is well within the time for which shards hold their history (B8).
	maxEvery = time.Hour

	// maxRetryPause bounds the time between a failed delta and the next attempt.
	maxRetryPause = 10 * time.Second
	// maxBasePause bounds that for a base. It doubles from the interval of the deltas.
	maxBasePause = 30 * time.Minute
	// maxExtraWait bounds how much longer a backup process waits for its turn after others have taken over from it.
	maxExtraWait = 10 * time.Minute

	// prunesPerBase is how often pruning is tried between two bases. It lists the whole location.
	prunesPerBase = 24
	// The pause after a check of the inventory is checkIntervals, each of at most DefaultEvery, and
	// checkPausePerName for each name that it has listed. In S3 that is a request in 5 s, however large the location.
	checkIntervals    = 3
	checkPausePerName = 5 * time.Millisecond
	// checksumBytesPerSecond bounds what the checks download, to 5.3 GiB a day. A file takes at least a second of it.
	checksumBytesPerSecond = 64 << 10
	// maxChecksumCredit bounds the unused time from which one check may read.
	maxChecksumCredit = 15 * time.Minute
)

// FollowOptions say what Follow writes and keeps.
type FollowOptions struct {
	// Options are those of the bases. Cluster, Excluded and Recipients also apply to the deltas.
	Options
	// Every is the interval of the deltas, and BaseEvery that of the bases: by default a day, or Keep if less.
	Every, BaseEvery time.Duration
	// Keep is how far back a restore can go.
	Keep time.Duration
	// Users says that Attach reads the users too. A location that holds users needs it.
	Users bool

	// ConfirmCluster, if set, fails unless the source is still Cluster. A router that has joined another cluster
	// lacks the history, as after a loss, so this is called before a new chain begins.
	ConfirmCluster func(context.Context) error
	// Attach, if set, reads the settings and users before each delta. What it leaves out counts as unchanged.
	Attach func(context.Context) Attachments
	// AccessRevision, if set, returns the revision of the access policy up to which Attach has returned all changes.
	AccessRevision func() uint64
	// Report, if set, is called after each delta and each failure.
	Report func(context.Context, Status)
	// Log, if set, is told of bases, pruning and takeovers. Like Warn, it is called from two goroutines.
	Log func(message string)
}

// Status says how far a backup process has got.
type Status struct {
	// Newest is its last delta, or that from which it goes on; nil if there is none.
	Newest *Delta
	// HasBase says that Newest can be restored.
	HasBase bool
	// Err is why the last delta, base or check has failed.
	Err error
	// Gap is the newest that the backup process knows of, or zero.
	Gap Gap
}

// Gap says that some times cannot be restored, because a chain has ended or a file is damaged.
type Gap struct {
	End   time.Time
	Cause string
}

func (o FollowOptions) withDefaults() FollowOptions {
	o.Every = cmp.Or(o.Every, DefaultEvery)
	o.Keep = cmp.Or(o.Keep, DefaultKeep)
	o.BaseEvery = cmp.Or(o.BaseEvery, min(DefaultBaseEvery, o.Keep))
	if o.ConfirmCluster == nil {
		o.ConfirmCluster = func(context.Context) error { return nil }
	}
	if o.Attach == nil {
		o.Attach = func(context.Context) Attachments { return nil }
	}
	if o.Report == nil {
		o.Report = func(context.Context, Status) {}
	}
	if o.Log == nil {
		o.Log = func(string) {}
	}
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	return o
}

// Validate names the flag whose value cannot work.
func (o FollowOptions) Validate() error {
	switch o = o.withDefaults(); {
	case o.Every < minEvery || o.Every > maxEvery:
		return fmt.Errorf("--every %v: choose from %v to %v", o.Every, minEvery, maxEvery)
	case o.Keep < o.Every:
		return fmt.Errorf("--keep %v: choose at least --every, which is %v", o.Keep, o.Every)
	case o.BaseEvery < o.Every:
		return fmt.Errorf("--base-every %v: choose at least --every, which is %v", o.BaseEvery, o.Every)
	}
	return nil
}
