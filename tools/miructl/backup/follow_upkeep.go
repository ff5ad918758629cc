package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// upkeep writes a follower's bases and prunes, one job at a time. A base may take hours, so the job has a
// goroutine, and the deltas go on. The follower's goroutine owns the fields.
type upkeep struct {
	from    FollowSource
	to      Location
	options FollowOptions

	job *upkeepJob // nil between two
	// chainBegin is the number of the chain's first delta, and baseTime that of its newest base, or zero.
	chainBegin uint64
	baseTime   time.Time
	// stale says that the newest base does not do: something after it is damaged, or the keys have changed.
	stale bool
	// err is that of the last base. The next is not begun before baseAfter.
	err       error
	pause     time.Duration
	baseAfter time.Time
	pruned    time.Time
}

type upkeepJob struct {
	base   *Delta // nil if it only prunes
	cancel context.CancelFunc
	// baseEnded has the result of the base, and ended is closed after the pruning.
	baseEnded chan error
	ended     chan struct{}
}

// adopt takes the chain that the follower goes on with.
func (u *upkeep) adopt(c *Chain) {
	u.chainBegin, u.baseTime, u.baseAfter = c.First.Number, time.Time{}, time.Time{}
	if n := len(c.Bases); n > 0 {
		newest := c.Bases[n-1]
		u.baseTime = newest.Time
		u.stale = c.damagedAt >= newest.Number || newest.Manifest.EncryptedFor != u.options.Recipients.fingerprint()
	}
}

func (u *upkeep) hasBase() bool { return !u.baseTime.IsZero() }

// offer follows each delta. It reports whether it has taken the delta's cut, for a base.
func (u *upkeep) offer(ctx context.Context, d *Delta, cut client.Cut, attached Attachments) (taken bool) {
	u.collect()
	if u.job != nil {
		return false
	}
	o := u.options
	taken = (u.stale || d.Time.Sub(u.baseTime) >= o.BaseEvery) && time.Now().After(u.baseAfter)
	if !taken && time.Since(u.pruned) < o.BaseEvery/prunesPerBase {
		return false
	}
	job := &upkeepJob{baseEnded: make(chan error, 1), ended: make(chan struct{})}
	ctx, job.cancel = context.WithCancel(ctx)
	if taken {
		job.base = d
	}
	u.job, u.pruned = job, time.Now()
	attached = maps.Clone(attached)
	go func() {
		defer close(job.ended)
		if taken {
			job.baseEnded <- u.writeBase(ctx, d, cut, attached)
		}
		u.prune(ctx, d)
	}()
	return taken
}

// prunesPerBase is how often pruning is tried between two bases. It lists the whole location.
const prunesPerBase = 24

// collect takes the results of the job, as far as it has any.
func (u *upkeep) collect() {
	job := u.job
	if job == nil {
		return
	}
	select {
	case <-job.ended:
		job.cancel()
		u.job = nil
	default:
	}
	select {
	case err := <-job.baseEnded:
		u.noteBase(job.base, err)
	default:
	}
}

func (u *upkeep) noteBase(d *Delta, err error) {
	u.err = err
	if err != nil {
		u.pause = min(maxBasePause, 2*u.pause+u.options.Every)
		u.baseAfter = time.Now().Add(u.pause)
		u.options.Warn(fmt.Sprintf("%v; the next attempt is in %v", err, u.pause))
		return
	}
	u.pause = 0
	if d.Number >= u.chainBegin { // else it is of a chain that has ended meanwhile
		u.baseTime, u.stale = d.Time, false
	}
}

// stop ends the job. An incomplete base removes its files.
func (u *upkeep) stop() {
	if u.job != nil {
		u.job.cancel()
		<-u.job.ended
		u.job = nil
	}
}

// writeBase runs in the job. It releases the cut.
func (u *upkeep) writeBase(ctx context.Context, d *Delta, cut client.Cut, attached Attachments) error {
	o, to := u.options.Options, d.at.Sub(baseName(d.Number))
	o.Attachments, o.Shards = attached, len(cut.Positions)
	given := &givenCut{FollowSource: u.from, cut: &cut}
	o.Cut = CutOptions{From: given, Required: true, Warn: func(string) {}}
	u.options.Log(fmt.Sprintf("writing the base of %s to %s", d.Time.Format(TimeFormat), to))
	m, err := Create(ctx, u.from, to, o, new(bulk.Progress))
	if given.cut != nil {
		releaseCut(ctx, u.from, cut.Token)
	}
	if err != nil {
		return fmt.Errorf("no base was written: %w", err)
	}
	u.options.Log(fmt.Sprintf("the base of %s is complete: %s in %v", d.Time.Format(TimeFormat), plural.Of(m.Keys, "key"), m.Ended.Sub(m.Started).Round(time.Millisecond)))
	return nil
}

// givenCut is a Cutter with one cut. A base that loses it cannot start over, because it belongs to a delta.
type givenCut struct {
	FollowSource
	cut *client.Cut // nil once it is taken
}

func (g *givenCut) CreateCut(context.Context) (client.Cut, error) {
	cut := g.cut
	g.cut = nil
	if cut == nil {
		return client.Cut{}, errors.New("that of the base was lost, as happens when a store restarts")
	}
	return *cut, nil
}

// prune runs in the job. It goes by the earlier of two clocks, so that one which jumps removes nothing.
func (u *upkeep) prune(ctx context.Context, newest *Delta) {
	now := slices.MinFunc([]time.Time{time.Now(), newest.Time}, time.Time.Compare)
	removed, err := Prune(ctx, u.to, now.Add(-u.options.Keep), newest.link.Term)
	if removed > 0 {
		u.options.Log("pruned " + plural.Of(removed, "file"))
	}
	if err != nil && ctx.Err() == nil {
		u.options.Warn("pruning has stopped, and is tried again later: " + err.Error())
	}
}
