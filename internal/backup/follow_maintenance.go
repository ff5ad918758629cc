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

// maintenance writes a backup process's bases, checks its files and prunes, one job at a time. A base may take hours, so
// the job has a goroutine, and the deltas go on. The backup process's goroutine owns the fields.
type maintenance struct {
	from    FollowSource
	to      Location
	options FollowOptions

	job *maintenanceJob // nil between two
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

type maintenanceJob struct {
	cancel context.CancelFunc
	// result has a function that notes the result of the base or the check. ended is closed after the pruning.
	result chan func()
	ended  chan struct{}
}

// adopt takes the chain that the backup process goes on with.
func (m *maintenance) adopt(c *Chain) {
	m.chainBegin, m.baseAfter = c.First.Time, time.Time{}
	m.inventory, m.baseTime = nil, time.Time{}
	if c.First.BrokenBy != "" && c.First.Time.After(m.gap.End) {
		m.gap = Gap{c.First.Time, c.First.BrokenBy}
	}
	if n := len(c.Bases); n > 0 {
		newest := c.Bases[n-1]
		m.useBase(newest)
		m.stale = newest.Manifest.EncryptedFor != m.options.Recipients.fingerprint()
	}
}

func (m *maintenance) useBase(b Base) {
	m.inventory, m.baseTime = newInventory(m.to, b), b.Time
	m.stale, m.damage = false, nil
}

func (m *maintenance) hasBase() bool { return m.inventory != nil }

// offer follows each delta. It reports whether it has taken the delta's cut, for a base.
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

// collect takes the results of the job, as far as it has any.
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

func (m *maintenance) noteBase(d *Delta, err error) {
	m.err = err
	if err != nil {
		m.pause = min(maxBasePause, 2*m.pause+m.options.Every)
		m.baseAfter = time.Now().Add(m.pause)
		m.options.Warn(fmt.Sprintf("%v; the next attempt is in %v", err, m.pause))
		return
	}
	m.pause = 0
	if d.Time.Before(m.chainBegin) { // its chain has ended meanwhile
		return
	}
	if m.damage != nil {
		m.gap = Gap{d.Time, m.damage.Error()}
	}
	m.useBase(Base{Number: d.Number, Time: d.Time, At: d.at.Sub(baseName(d.Number))})
}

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

// noteDamage makes a base due.
func (m *maintenance) noteDamage(err error) {
	m.options.Warn("a new base is needed: " + err.Error())
	m.damage = err
	m.inventory, m.baseTime = nil, time.Time{}
}

// stop ends the job. An incomplete base removes its files.
func (m *maintenance) stop() {
	if m.job != nil {
		m.job.cancel()
		<-m.job.ended
		m.job = nil
	}
}

// writeBase runs in the job. It releases the cut.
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
	m.options.Log(fmt.Sprintf("the base of %s is complete: %s in %v", d.Time.Format(TimeFormat), plural.Of(manifest.Keys, "key"), manifest.Ended.Sub(manifest.Started).Round(time.Millisecond)))
	return nil
}

// singleCut is a Cutter with one cut. A base that loses it cannot start over, because it belongs to a delta.
type singleCut struct {
	FollowSource
	cut *client.Cut // nil once it is taken
}

func (g *singleCut) CreateCut(context.Context) (client.Cut, error) {
	cut := g.cut
	g.cut = nil
	if cut == nil {
		return client.Cut{}, errors.New("that of the base was lost, as happens when a store restarts")
	}
	return *cut, nil
}

// prune runs in the job. It goes by the earlier of two clocks, so that one which jumps removes nothing.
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
