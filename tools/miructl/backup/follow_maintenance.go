package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// maintenance does the background work of a backup process: it writes full backups, checks for lost files, and prunes
// old files.
//
// A full backup may take hours, and the incremental backups must go on meanwhile. So the work runs on a separate
// goroutine, a maintenanceJob. Only one runs at a time. After each incremental backup, startDueJob starts any work
// that is due.
//
// Only the main goroutine of the backup process changes the fields. A maintenanceJob delivers its result as a
// function, which the main goroutine then calls.
type maintenance struct {
	from    FollowSource
	to      Location
	options FollowOptions

	// job is the background work in progress, or nil.
	job *maintenanceJob
	// chainBegin is the number of the current chain's first delta.
	chainBegin uint64
	// inventory lists the files needed to restore from the newest full backup, and baseTime is that backup's time. Both
	// fields are zero if there is no full backup yet. They are also cleared when a needed file is lost.
	inventory *inventory
	baseTime  time.Time
	// ownKeysFrom says which incremental backups are encrypted for this process's own public keys: all with this
	// number or a higher one. Earlier backups may use former keys.
	ownKeysFrom uint64
	// stale is true if the encryption keys have changed since the newest full backup. A new full backup is then due.
	stale bool
	// err is the error of the last attempt to write a full backup, or nil.
	err error
	// pause is the current backoff after a failed full backup.
	pause time.Duration
	// baseAfter is the earliest time at which the next full backup may begin.
	baseAfter time.Time
	// pruned is when pruning was last started.
	pruned time.Time
	// keep is the location's retention when it was last read, or zero if there is none.
	keep time.Duration
	// retentionErr is errNoRetention while that keeps files from being pruned.
	retentionErr error
	// holds belongs to the job that prunes.
	holds seenHolds

	// These errors come from the regular check of the backup's files:
	//   - "damage" reports a missing or corrupt file. It stays set until a new full backup makes that file
	//     unnecessary.
	//   - checkErr says why the last check could not finish.
	damage, checkErr error
	// checkAfter is the earliest time at which the next check for missing or corrupt backup files may begin.
	checkAfter time.Time
	// gap is the newest period that cannot be restored.
	gap Gap
}

// maintenanceJob is a goroutine that does background work for a continuous backup. It first writes a full backup or
// checks for lost files, if either is due. It then prunes old files, if pruning is due.
type maintenanceJob struct {
	cancel context.CancelFunc
	// result delivers the outcome of each of the two steps. An outcome is a function that
	// updates the fields of "maintenance". Only the main goroutine of the backup process may call it.
	result chan func()
	// The channel "ended" is closed when the background goroutine exits. The goroutine may deliver its result well
	// before then, because it prunes old files afterwards.
	ended chan struct{}
}

// adopt makes c the chain that m maintains. All further full backups and file checks apply to c. The backup process
// calls adopt when it continues an existing chain or begins a new one.
func (m *maintenance) adopt(c *Chain) {
	if c.First.BrokenBy != "" && c.First.Number != m.chainBegin {
		m.gap = Gap{c.First.Time, c.First.BrokenBy}
	}
	m.chainBegin, m.baseAfter = c.First.Number, time.Time{}
	m.inventory, m.baseTime = nil, time.Time{}
	m.ownKeysFrom = c.sameKeysFrom
	if c.Last.EncryptedFor != m.options.Recipients.fingerprint() {
		m.ownKeysFrom = c.Last.Number + 1
	}
	if n := len(c.Bases); n > 0 {
		m.useBase(c.Bases[n-1])
	}
}

// useBase records b as the newest full backup, and starts a new list of the files that a restore from it needs.
func (m *maintenance) useBase(b Base) {
	m.inventory, m.baseTime = newInventory(m.to, b), b.Time
	m.stale, m.damage = b.Number < m.ownKeysFrom, nil
}

func (m *maintenance) hasBase() bool { return m.inventory != nil }

// startDueJob is called after each incremental backup. Unless background work is already running, it starts what is
// due: a base, a check for lost files, or pruning.
//
// It returns true if it has started a base. The background goroutine then releases the given cut when the base is done.
// Otherwise the caller must release the cut.
func (m *maintenance) startDueJob(ctx context.Context, d *Delta, cut client.Cut, attached Attachments) (writesBase bool) {
	m.collect()
	if m.gap.End.After(d.Time) { // The clocks were set back, and health must not report the gap until they catch up.
		m.gap.End = d.Time
	}
	if m.job != nil {
		return false
	}
	now, inventory := time.Now(), m.inventory
	baseEvery := cmp.Or(m.options.BaseEvery, min(DefaultBaseEvery, m.keep), DefaultBaseEvery)
	writesBase = (m.stale || d.Time.Sub(m.baseTime).Abs() >= baseEvery) && now.After(m.baseAfter)
	checks := m.hasBase() && now.After(m.checkAfter)
	prunes := writesBase || now.Sub(m.pruned) >= baseEvery/prunesPerBase || (checks && m.retentionErr != nil)
	if !checks && !prunes {
		return false
	}
	if prunes {
		m.pruned = now
	}
	job := &maintenanceJob{result: make(chan func(), 2), ended: make(chan struct{})}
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
			job.result <- m.prune(ctx, d.link.Epoch)
		}
	}()
	return writesBase
}

// collect polls the background work in m.job without waiting. If a result is ready, collect records it. If the work has
// ended, collect sets m.job to nil.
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
	for len(job.result) > 0 {
		note := <-job.result
		note()
	}
}

// noteBase records the result of writing a base. The argument d is the incremental backup that was made from the same
// cut.
func (m *maintenance) noteBase(d *Delta, err error) {
	m.err = err
	if err != nil {
		m.pause = min(maxBasePause, 2*m.pause+m.options.Every)
		m.baseAfter = time.Now().Add(m.pause)
		m.options.Warn(fmt.Sprintf("%v; the next attempt is in %v", err, m.pause))
		return
	}
	m.pause = 0
	// If a new chain began while this full backup was being written, ignore the full backup. It belongs to the old
	// chain.
	if d.Number < m.chainBegin {
		return
	}
	if m.damage != nil {
		m.gap = Gap{d.Time, m.damage.Error()}
	}
	m.useBase(Base{Number: d.Number, Time: d.Time, At: d.at.Sub(baseName(d.Number))})
}

// noteCheck records the result of a check of the backup's files, and schedules the next check. It ignores the result
// if the checked files are no longer the ones needed, for example after a new full backup.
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

// noteDamage records that a missing or corrupt file prevents a restore of the newest state. A new full backup is then
// due.
func (m *maintenance) noteDamage(err error) {
	m.options.Warn("a new base is needed: " + err.Error())
	m.damage = err
	m.inventory, m.baseTime = nil, time.Time{}
}

// stop cancels the background work and waits for it to end. A cancelled full backup removes its files.
func (m *maintenance) stop() {
	if m.job != nil {
		m.job.cancel()
		<-m.job.ended
		m.job = nil
	}
}

// writeBase writes a full backup from the same cut as the incremental backup d, and releases that cut. It
// runs on the background goroutine.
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

// singleCut makes a full backup use the cut of an incremental backup. Its CreateCut returns that cut once,
// and fails afterwards. The full backup thus cannot start over with a new cut, which would match no incremental
// backup.
type singleCut struct {
	FollowSource
	// cut is what the first call of CreateCut returns. It is nil afterwards.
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

var errNoRetention = errors.New("nothing is pruned, because the location records no retention: set it with miructl backup retention LOCATION DURATION")

// prune removes the files that the location's retention does not need. It runs on the background goroutine.
func (m *maintenance) prune(ctx context.Context, epoch string) (note func()) {
	r, err := ReadRetention(ctx, m.to)
	var oldest Base
	if err == nil {
		oldest, err = oldestNeeded(ctx, m.to, cmp.Or(r.Keep, m.options.Keep, DefaultKeep), m.holds)
	}
	// Without a retention, the flag of this process decides only when to ask for one.
	var retentionErr error
	if r.Keep == 0 && oldest.Number > 0 {
		oldest, retentionErr = Base{}, errNoRetention
	}
	removed := 0
	if err == nil {
		removed, err = pruneBefore(ctx, m.to, oldest, epoch)
	}
	if removed > 0 {
		m.options.Log("pruned " + plural.Of(removed, "file"))
	}
	if err != nil && ctx.Err() == nil {
		m.options.Warn("pruning has stopped, and is tried again later: " + err.Error())
	}
	return func() { m.keep, m.retentionErr = cmp.Or(r.Keep, m.keep), retentionErr }
}
