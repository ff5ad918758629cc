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
	// minEvery is the shortest interval of deltas. A shard that has paused writes for 5 ms refuses cuts for the next
	// 95 ms (B5).
	minEvery = 100 * time.Millisecond
	// maxEvery is the longest interval of deltas. It is well within the time for which shards keep their history (B8).
	maxEvery = time.Hour

	// idleInterval is the longest time for which a backup process waits without calling FollowOptions.Report or
	// FollowOptions.Idle.
	idleInterval = DefaultEvery

	// maxRetryPause bounds the time between a failed delta and the next attempt.
	maxRetryPause = 10 * time.Second
	// maxBasePause bounds the time between a failed base and the next attempt. That pause starts at the interval of
	// the deltas, and doubles.
	maxBasePause = 30 * time.Minute
	// maxExtraWait bounds the additional time that a backup process waits before a takeover, after other processes
	// have taken over from it.
	maxExtraWait = 10 * time.Minute

	// prunesPerBase is how often pruning is tried between two bases. Each attempt lists the whole location.
	prunesPerBase = 24
	// checkIntervals and checkPausePerName give the pause between two checks of the inventory:
	//
	//	checkIntervals*min(Every, DefaultEvery) + checkPausePerName*(number of listed names)
	//
	// S3 lists 1,000 names per request, so that averages one request in 5 s, however large the location is.
	checkIntervals    = 3
	checkPausePerName = 5 * time.Millisecond
	// checksumBytesPerSecond limits what the checks download to compare checksums, to 5.3 GiB a day. Each file is
	// charged at least one second.
	checksumBytesPerSecond = 64 << 10
	// maxChecksumCredit bounds the burst of one check. A check may catch up on at most this much time in which
	// checksumBytesPerSecond was not used.
	maxChecksumCredit = 15 * time.Minute
)

// FollowOptions say what Follow writes and keeps.
type FollowOptions struct {
	// Options configure the bases. Their fields Cluster, Excluded and Recipients also apply to the deltas.
	Options
	// Every is the interval of the deltas, and BaseEvery is the interval of the bases. BaseEvery defaults to a day, or
	// to Keep if that is less.
	Every, BaseEvery time.Duration
	// Keep is how far back a restore can go.
	Keep time.Duration
	// Users says that the callback Attach also reads the users. If Users is false, Follow refuses a location that
	// holds users.
	Users bool

	// ConfirmCluster, if set, fails unless the source still belongs to the cluster named in Options.Cluster. Follow
	// calls it before beginning a new chain. The usual reason for a new chain is the error that the history of
	// changes is gone, but a router that has joined another cluster returns that error too.
	ConfirmCluster func(context.Context) error
	// Attach, if set, reads the settings and users before each delta. An attachment that it leaves out counts as
	// unchanged.
	Attach func(context.Context) Attachments
	// AccessRevision, if set, returns a revision of the access policy. The results of Attach must already include all
	// changes up to that revision.
	AccessRevision func() uint64
	// Report, if set, is called after each delta and each failure. It is also called if Status.HasBase changes during
	// a long wait between two deltas.
	Report func(context.Context, Status)
	// Idle, if set, is called every 10 s while the process waits as a spare, or for the time of its next delta.
	Idle func(context.Context, Status)
	// Log, if set, gets a message for each base, pruning and takeover. Like Warn, it is called from two goroutines.
	Log func(message string)
}

// Status describes the progress of a backup process.
type Status struct {
	// Newest is the last delta that the process has written, or else the delta that it continues from. It is nil if
	// there is neither.
	Newest *Delta
	// HasBase says that the newest delta can be restored, because a complete base precedes it.
	HasBase bool
	// Written is the time of the last delta that the process has written itself, or zero.
	Written time.Time
	// NeedsFormerKey says that a restore of the newest delta reads files that were written for other recipients than
	// the current ones.
	NeedsFormerKey bool
	// Err is the error of the last delta, base or check, or nil.
	Err error
	// Gap is the newest period that the process knows cannot be restored. It is zero if there is none.
	Gap Gap
}

// Gap describes a period that cannot be restored, because a chain has ended or a file is damaged. End is the end of
// that period.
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
	case o.Keep < o.Every:
		return fmt.Errorf("--keep %v: choose at least --every, which is %v", o.Keep, o.Every)
	case o.BaseEvery < o.Every:
		return fmt.Errorf("--base-every %v: choose at least --every, which is %v", o.BaseEvery, o.Every)
	}
	return nil
}
