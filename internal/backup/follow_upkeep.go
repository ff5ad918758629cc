package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
)

// upkeep writes a follower's bases, checks its files and prunes, one job at a time. A base may take hours, so
// the job has a goroutine, and the deltas go on. The follower's goroutine owns the fields.
type upkeep struct {
	from    FollowSource
	to      Location
	options FollowOptions

	job *upkeepJob // nil between two
	// chainBegin is the time of the chain's first delta.
	chainBegin time.Time
	// inventory and baseTime are those of the newest base. They are zero while the present cannot be restored.
	inventory *inventory
	baseTime  time.Time
	// stale says that the newest base is encrypted for other recipients.
	stale bool
	// err is that of the last base. The next is not begun before baseAfter.
	err       error
	pause     time.Duration
	baseAfter time.Time
	pruned    time.Time

	// damage is what a check has found, until a base mends it. checkErr is why the last check had no result.
	damage, checkErr error
	checkAfter       time.Time
	gap              Gap
}

type upkeepJob struct {
	cancel context.CancelFunc
	// result has a function that notes the result of the base or the check. ended is closed after the pruning.
	result chan func()
	ended  chan struct{}
}

// adopt takes the chain that the follower goes on with.
func (u *upkeep) adopt(c *Chain) {
	u.chainBegin, u.baseAfter = c.First.Time, time.Time{}
	u.inventory, u.baseTime = nil, time.Time{}
	if c.First.BrokenBy != "" && c.First.Time.After(u.gap.End) {
		u.gap = Gap{c.First.Time, c.First.BrokenBy}
	}
	if n := len(c.Bases); n > 0 {
		newest := c.Bases[n-1]
		u.useBase(newest)
		u.stale = newest.Manifest.EncryptedFor != u.options.Recipients.fingerprint()
	}
}

func (u *upkeep) useBase(b Base) {
	u.inventory, u.baseTime = newInventory(u.to, b), b.Time
	u.stale, u.damage = false, nil
}

func (u *upkeep) hasBase() bool { return u.inventory != nil }

// offer follows each delta. It reports whether it has taken the delta's cut, for a base.
func (u *upkeep) offer(ctx context.Context, d *Delta, cut client.Cut, attached Attachments) (taken bool) {
	u.collect()
	if u.job != nil {
		return false
	}
	o, now, inventory := u.options, time.Now(), u.inventory
	taken = (u.stale || d.Time.Sub(u.baseTime) >= o.BaseEvery) && now.After(u.baseAfter)
	checks := u.hasBase() && now.After(u.checkAfter)
	prunes := taken || now.Sub(u.pruned) >= o.BaseEvery/prunesPerBase
	if !checks && !prunes {
		return false
	}
	if prunes {
		u.pruned = now
	}
	job := &upkeepJob{result: make(chan func(), 1), ended: make(chan struct{})}
	ctx, job.cancel = context.WithCancel(ctx)
	u.job = job
	attached = maps.Clone(attached)
	go func() {
		defer close(job.ended)
		switch {
		case taken:
			err := u.writeBase(ctx, d, cut, attached)
			job.result <- func() { u.noteBase(d, err) }
		case checks:
			listed, err := inventory.check(ctx, d.link)
			job.result <- func() { u.noteCheck(inventory, listed, err) }
		}
		if prunes {
			u.prune(ctx, d)
		}
	}()
	return taken
}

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
	case note := <-job.result:
		note()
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
	if d.Time.Before(u.chainBegin) { // its chain has ended meanwhile
		return
	}
	if u.damage != nil {
		u.gap = Gap{d.Time, u.damage.Error()}
	}
	u.useBase(Base{Number: d.Number, Time: d.Time, At: d.at.Sub(baseName(d.Number))})
}

func (u *upkeep) noteCheck(checked *inventory, listed int, err error) {
	u.checkAfter = time.Now().Add(checkIntervals*min(u.options.Every, DefaultEvery) + time.Duration(listed)*checkPausePerName)
	u.checkErr = nil
	switch {
	case err == nil || checked != u.inventory:
	case errors.Is(err, ErrDamaged):
		u.noteDamage(err)
	default:
		u.checkErr = fmt.Errorf("its files could not be checked: %w", err)
		u.options.Warn(u.checkErr.Error())
	}
}

// noteDamage makes a base due.
func (u *upkeep) noteDamage(err error) {
	u.options.Warn("a new base is needed: " + err.Error())
	u.damage = err
	u.inventory, u.baseTime = nil, time.Time{}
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
