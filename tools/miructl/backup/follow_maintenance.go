package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// maintenance does the background work of a backup process: it writes bases, checks the inventory, and prunes.
//
// A base may take hours, and the deltas must go on meanwhile. So the work runs as a job on its own goroutine, one job
// at a time. After each delta, startDueJob collects the result of the last job and starts the next one that is due.
//
// The goroutine of the backup process owns all fields that change. A job does not write them, but returns a function
// that records its result, and collect calls that function.
type maintenance struct {
	from    FollowSource
	to      Location
	options FollowOptions

	// job is the running job, or nil.
	job *maintenanceJob
	// chainBegin is the time of the current chain's first delta.
	chainBegin time.Time
	// inventory lists the files that a restore from the newest base needs, and the field baseTime is that base's
	// time. Both are zero while the newest delta cannot be restored.
	inventory *inventory
	baseTime  time.Time
	// ownKeysFrom is the number of the delta from which on all deltas are encrypted for the recipients of this
	// process.
	ownKeysFrom uint64
	// stale says that the newest base, or a delta after it, is encrypted for other recipients. A new base is then due.
	stale bool
	// err is the error of the last attempt to write a base, or nil.
	err error
	// pause is the current backoff after a failed base.
	pause time.Duration
	// baseAfter is the earliest time at which the next base may begin.
	baseAfter time.Time
	// pruned is when pruning was last started.
	pruned time.Time

	// damage is the damage that a check has found, until a new base mends it. checkErr is the error that kept the last
	// check from completing.
	damage, checkErr error
	// checkAfter is the earliest time at which the next check may begin.
	checkAfter time.Time
	// gap is the newest period that cannot be restored.
	gap Gap
}

// maintenanceJob is a goroutine that writes a base or checks the inventory, and may prune afterwards.
type maintenanceJob struct {
	cancel context.CancelFunc
	// result receives a function that records the result of the base or the check.
	result chan func()
	// ended is closed when the whole job has ended, including the pruning.
	ended chan struct{}
}

// adopt resets the state for the chain that the backup process continues or has just begun.
func (m *maintenance) adopt(c *Chain) {
	m.chainBegin, m.baseAfter = c.First.Time, time.Time{}
	m.inventory, m.baseTime = nil, time.Time{}
	if c.First.BrokenBy != "" && c.First.Time.After(m.gap.End) {
		m.gap = Gap{c.First.Time, c.First.BrokenBy}
	}
	m.ownKeysFrom = c.sameKeysFrom
	if c.Last.EncryptedFor != m.options.Recipients.fingerprint() {
		m.ownKeysFrom = c.Last.Number + 1
	}
	if n := len(c.Bases); n > 0 {
		m.useBase(c.Bases[n-1])
	}
}

// useBase records a base as the newest base, and starts a new inventory of the files that a restore from it needs.
func (m *maintenance) useBase(b Base) {
	m.inventory, m.baseTime = newInventory(m.to, b), b.Time
	m.stale, m.damage = b.Number < m.ownKeysFrom, nil
}

func (m *maintenance) hasBase() bool { return m.inventory != nil }

// startDueJob is called after each delta. Unless a background job is running, it starts the work that is due: a base,
// a check or pruning. It reports whether it has started a base. In that case the job releases the cut, and the caller
// must not.
func (m *maintenance) startDueJob(ctx context.Context, d *Delta, cut client.Cut, attached Attachments) (writesBase bool) {
	m.collect()
	if m.job != nil {
		return false
	}
	o, now, inventory := m.options, time.Now(), m.inventory
	writesBase = (m.stale || d.Time.Sub(m.baseTime) >= o.BaseEvery) && now.After(m.baseAfter)
	checks := m.hasBase() && now.After(m.checkAfter)
	prunes := writesBase || now.Sub(m.pruned) >= o.BaseEvery/prunesPerBase
	if !checks && !prunes {
		return false
	}
	if prunes {
		m.pruned = now
	}
	job := &maintenanceJob{result: make(chan func(), 1), ended: make(chan struct{})}
	ctx, job.cancel = context.WithCancel(ctx)
	m.job = job
	attached = maps.Clone(attached)
	go func() {
		defer close(job.ended)
		switch {
		case writesBase:
			err := m.writeBase(ctx, d, cut, attached)
			job.result <- func() { m.noteBase(d, err) }
		case checks:
			listed, err := inventory.check(ctx, d.link)
			job.result <- func() { m.noteCheck(inventory, listed, err) }
		}
		if prunes {
			m.prune(ctx, d)
		}
	}()
	return writesBase
}

// collect records the background job's result if that is ready, and forgets the job once the job has ended. It does
// not wait.
func (m *maintenance) collect() {
	job := m.job
	if job == nil {
		return
	}
	select {
	case <-job.ended:
		job.cancel()
		m.job = nil
	default:
	}
	select {
	case note := <-job.result:
		note()
	default:
	}
}

// noteBase records the result of writing the base of a delta.
func (m *maintenance) noteBase(d *Delta, err error) {
	m.err = err
	if err != nil {
		m.pause = min(maxBasePause, 2*m.pause+m.options.Every)
		m.baseAfter = time.Now().Add(m.pause)
		m.options.Warn(fmt.Sprintf("%v; the next attempt is in %v", err, m.pause))
		return
	}
	m.pause = 0
	if d.Time.Before(m.chainBegin) { // the base's chain has ended while the base was written
		return
	}
	if m.damage != nil {
		m.gap = Gap{d.Time, m.damage.Error()}
	}
	m.useBase(Base{Number: d.Number, Time: d.Time, At: d.at.Sub(baseName(d.Number))})
}

// noteCheck records the result of a check of the backup's files, and schedules the next check. It ignores the result
// if a new base has replaced the checked inventory.
func (m *maintenance) noteCheck(checked *inventory, listed int, err error) {
	m.checkAfter = time.Now().Add(checkIntervals*min(m.options.Every, DefaultEvery) + time.Duration(listed)*checkPausePerName)
	m.checkErr = nil
	switch {
	case err == nil || checked != m.inventory:
	case errors.Is(err, ErrDamaged):
		m.noteDamage(err)
	default:
		m.checkErr = fmt.Errorf("its files could not be checked: %w", err)
		m.options.Warn(m.checkErr.Error())
	}
}

// noteDamage records that the newest delta cannot be restored, which makes a new base due.
func (m *maintenance) noteDamage(err error) {
	m.options.Warn("a new base is needed: " + err.Error())
	m.damage = err
	m.inventory, m.baseTime = nil, time.Time{}
}

// stop cancels the running job and waits for it. An incomplete base removes its files.
func (m *maintenance) stop() {
	if m.job != nil {
		m.job.cancel()
		<-m.job.ended
		m.job = nil
	}
}

// writeBase writes a full backup from the cut of a delta, and releases the cut. It runs on the job's goroutine.
func (m *maintenance) writeBase(ctx context.Context, d *Delta, cut client.Cut, attached Attachments) error {
	o, to := m.options.Options, d.at.Sub(baseName(d.Number))
	o.Attachments, o.Shards = attached, len(cut.Positions)
	single := &singleCut{FollowSource: m.from, cut: &cut}
	o.Cut = CutOptions{From: single, Required: true, Warn: func(string) {}}
	m.options.Log(fmt.Sprintf("writing the base of %s to %s", d.Time.Format(TimeFormat), to))
	manifest, err := Create(ctx, m.from, to, o, new(bulk.Progress))
	if single.cut != nil {
		releaseCut(ctx, m.from, cut.Token)
	}
	if err != nil {
		return fmt.Errorf("no base was written: %w", err)
	}
	m.options.Log(fmt.Sprintf("the base of %s is complete: %s in %v",
		d.Time.Format(TimeFormat), plural.Of(manifest.Keys, "key"), manifest.Ended.Sub(manifest.Started).Round(time.Millisecond)))
	return nil
}

// singleCut is a Cutter that returns one existing cut and then fails. A base cannot start over with another cut,
// because it must match its delta.
type singleCut struct {
	FollowSource
	// cut is nil once CreateCut has returned it.
	cut *client.Cut
}

func (g *singleCut) CreateCut(context.Context) (client.Cut, error) {
	cut := g.cut
	g.cut = nil
	if cut == nil {
		return client.Cut{}, errors.New("that of the base was lost, as happens when a store restarts")
	}
	return *cut, nil
}

// prune removes the files that no restore within the period FollowOptions.Keep needs. It runs on the job's goroutine.
// It counts that period back from this machine's time or the newest delta's time, whichever is earlier, so that a
// clock that jumps ahead removes nothing.
func (m *maintenance) prune(ctx context.Context, newest *Delta) {
	now := slices.MinFunc([]time.Time{time.Now(), newest.Time}, time.Time.Compare)
	removed, err := Prune(ctx, m.to, now.Add(-m.options.Keep), newest.link.Epoch)
	if removed > 0 {
		m.options.Log("pruned " + plural.Of(removed, "file"))
	}
	if err != nil && ctx.Err() == nil {
		m.options.Warn("pruning has stopped, and is tried again later: " + err.Error())
	}
}
