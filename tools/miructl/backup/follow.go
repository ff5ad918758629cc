package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// FollowSource has the client methods that a continuous backup needs. They take cuts, and read what has changed between
// two of them.
type FollowSource interface {
	Source
	Cutter
	CreateHeldCut(ctx context.Context) (client.Cut, error)
	CutChanges(ctx context.Context, token []byte, after *kvpb.CutPosition) (*kvpb.CutChangesResponse, error)
	DumpAtCut(ctx context.Context, token, key []byte, offset uint64, stretches ...uint64) (client.Piece, error)
	SetEtcd(context.Context, *kvpb.SetEtcdRequest) (*kvpb.SetEtcdResponse, error)
}

// Follow maintains a continuous backup in a location until ctx ends. It writes an incremental backup at each
// interval, and a full backup from time to time. It keeps the files for the location's [Retention], and
// prunes the rest. It continues any continuous backup that the location already holds. While another backup process
// writes there, Follow waits to take over.
//
// Until it has written its first incremental backup, Follow returns any error that a retry cannot mend. After that it
// reports all errors and tries again.
func Follow(ctx context.Context, from FollowSource, to Location, o FollowOptions) error {
	if err := o.Validate(); err != nil {
		return err
	}
	p := newBackupProcess(from, to, o)
	defer p.maintenance.stop()
	for {
		err := p.step(ctx)
		pause := time.Until(p.began.Add(p.options.Every))
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, errSuperseded):
			p.becomeSpare()
			continue
		case err != nil && p.written.IsZero() && !retryMayMend(err):
			return err
		case err != nil:
			pause = min(p.options.Every, maxRetryPause)
			p.options.Warn(fmt.Sprintf("no delta was written, and the next attempt is in %v: %v", pause, err))
		}
		p.options.Report(ctx, p.status(err))
		p.reported = time.Now()
		p.idle(ctx, pause)
	}
}

func retryMayMend(err error) bool {
	return bulk.Retryable(err) || errors.Is(err, client.ErrCutLost) || errors.Is(err, errLayoutsOutdated)
}

// backupProcess is the state of one call of Follow. Only Follow's goroutine uses it.
//
// The process writes each delta as follows:
//
//  1. If the process has no directory of its own yet, it reserves one and finds the newest delta
//     (follow_takeover.go).
//  2. It reads the settings and users, and then takes a cut.
//  3. It writes the changes since the previous delta's cut. If the stores no longer have them, it begins a new series
//     of deltas.
//  4. It writes the manifest. Before and after that, it checks that it still has its claim and the delta's files, and
//     that no other process has taken over.
//  5. If a full backup is due, it starts one from the same cut. Otherwise it releases the cut.
//
// No file name is ever used twice. If the write of a manifest fails, the file may still appear later, so the process
// gives up its directory and reserves a new one. Full backups, checks of the files and pruning run on another
// goroutine, and never delay a delta.
type backupProcess struct {
	from        FollowSource
	to          Location
	options     FollowOptions
	maintenance maintenance
	clock       deltaClock

	// epoch names the directory to which this process writes. It is empty if the process must reserve a new directory
	// before its next write.
	epoch string
	// head is the location's newest incremental backup, or nil if there is none. The next backup builds on it. It may
	// stem from an earlier backup process.
	head *Delta
	// The field "attached" holds the metadata files that this process last saved in its current directory. An
	// incremental backup saves a metadata file only if the file differs from this copy.
	attached Attachments
	// The field "known" holds the settings, namespaces and users that were last read from the cluster. If no
	// placement driver answers, backups fall back on these values.
	known Attachments

	// jumpedAfter is the last delta of the chain at whose end the etcds have jumped. A retry must not repeat that.
	jumpedAfter Link

	// began is when the last attempt to write an incremental backup began.
	began time.Time
	// written is the time of the last incremental backup that this process has written, or zero.
	written time.Time
	// reported is when FollowOptions.Report or FollowOptions.Idle was last called.
	reported time.Time
	// mayHavePredecessor says that another backup process may still be writing to the location. This process must
	// then wait before it takes over.
	mayHavePredecessor bool
	// hasAppliedKeep is set once the process has extended the retention to FollowOptions.Keep. Doing that again would
	// undo a later request to shorten it.
	hasAppliedKeep bool
	// extraWait is how much longer than usual this process waits before it concludes that another backup process has
	// stopped. It grows each time another process takes over from this one.
	extraWait time.Duration
}

func newBackupProcess(from FollowSource, to Location, o FollowOptions) *backupProcess {
	o = o.withDefaults()
	return &backupProcess{
		from: from, to: to, options: o, clock: newDeltaClock(), mayHavePredecessor: true,
		maintenance: maintenance{from: from, to: to, options: o, holds: seenHolds{}},
	}
}

// status returns the status to report. The argument is the error of the last attempt to write an incremental backup,
// or nil.
func (p *backupProcess) status(err error) Status {
	m := &p.maintenance
	s := Status{Newest: p.head, HasBase: m.hasBase(), NeedsFormerKey: m.stale, Err: cmp.Or(err, m.err, m.damage, m.checkErr), Gap: m.gap}
	if s.HasBase { // Otherwise health would show these errors as the cause of the missing base.
		s.Err = cmp.Or(s.Err, p.clock.err, m.retentionErr)
	}
	if !p.mayHavePredecessor {
		s.Written = p.written
	}
	return s
}

// idle waits for a duration, or until ctx ends. Meanwhile it calls FollowOptions.Idle periodically, to show that the
// process is alive.
func (p *backupProcess) idle(ctx context.Context, d time.Duration) {
	for end := time.Now().Add(d); ctx.Err() == nil && time.Now().Before(end); {
		if time.Since(p.reported) >= idleInterval {
			report, hadBase := p.options.Idle, p.maintenance.hasBase()
			p.maintenance.collect()
			// If the backup has become restorable or has stopped being so, report that now. The next regular report
			// may be an hour away.
			if p.maintenance.hasBase() != hadBase {
				report = p.options.Report
			}
			report(ctx, p.status(nil))
			p.reported = time.Now()
		}
		sleep(ctx, min(time.Until(end), idleInterval-time.Since(p.reported)))
	}
}

// step writes one incremental backup.
func (p *backupProcess) step(ctx context.Context) error {
	if p.epoch == "" {
		if err := p.takeOver(ctx); err != nil {
			return err
		}
	}
	p.began = time.Now()
	attached := p.readAttachments(ctx)
	cut, err := MatchingCut(ctx, p.from, p.makeCut, attached, nil, func() { p.readAttachments(ctx) })
	if err != nil {
		return err
	}
	stopHolding := holdCut(ctx, p.from, cut.Token, renewCutEvery)
	err = p.extendOrBeginChain(ctx, cut, attached)
	stopHolding()
	// If this process's directory or claim has been removed, clear its name, so that the next attempt reserves a new
	// directory.
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errDisturbed) {
		p.epoch = ""
	}
	if err != nil || !p.maintenance.startDueJob(ctx, p.head, cut, p.attached) {
		releaseCut(ctx, p.from, cut.Token)
	}
	return err
}

// makeCut returns a cut that has the time for the next delta.
func (p *backupProcess) makeCut(ctx context.Context) (client.Cut, error) {
	asked, agreed := p.clock.uptime(), p.clock.err == nil
	cut, err := p.from.CreateHeldCut(ctx)
	if err != nil {
		return cut, fmt.Errorf("make a cut: %w", err)
	}
	cut.Time = p.clock.date(p.head, cut.Time, asked)
	if agreed && p.clock.err != nil {
		p.options.Warn(p.clock.err.Error())
	}
	return cut, nil
}

// readAttachments returns the cluster's current settings, namespaces and users. For any of these that cannot be read,
// it returns the last known contents.
func (p *backupProcess) readAttachments(ctx context.Context) Attachments {
	if p.known == nil {
		p.known = Attachments{}
	}
	maps.Copy(p.known, p.options.Attach(ctx))
	return p.known
}

// extendOrBeginChain adds an incremental backup to the current chain. It begins a new chain instead if the stores no
// longer have all changes since the previous backup, or if the excluded namespaces have changed.
func (p *backupProcess) extendOrBeginChain(ctx context.Context, cut client.Cut, attached Attachments) error {
	if p.head != nil && cut.Time.Before(p.head.Time) {
		p.options.Warn(fmt.Sprintf("the clocks were set back from %s to %s", p.head.Time.Format(TimeFormat), cut.Time.UTC().Format(TimeFormat)))
		if err := p.beginEpoch(ctx); err != nil {
			return err
		}
	}
	if p.head == nil && attached.areOutdated(ctx, p.options.Namespaces) {
		return errLayoutsOutdated
	}
	why := "--exclude-namespace has changed"
	if p.head == nil || slices.Equal(p.head.Excluded, p.options.Excluded) {
		err := p.writeDelta(ctx, cut, attached, "")
		if why = reasonOfGap(err); why == "" {
			return err
		}
	}
	why, err := gravestReason(ctx, p.from, p.head, cut, why)
	if err != nil {
		return err
	}
	return p.beginChain(ctx, cut, attached, why)
}

// beginChain writes the first backup of a new chain. brokenBy says why the old chain cannot continue. The old chain's
// files are kept.
//
// Each chain starts in a new directory. So a reader can find the start of a chain without reading every manifest.
func (p *backupProcess) beginChain(ctx context.Context, cut client.Cut, attached Attachments, brokenBy string) error {
	if err := p.options.ConfirmCluster(ctx); err != nil {
		return err
	}
	// A return to volume snapshots always ends the chain, so other deltas need not ask the placement driver twice.
	if attached.areOutdated(ctx, p.options.Namespaces) {
		return errLayoutsOutdated
	}
	if lineage.SaysLoss(brokenBy) {
		if err := p.jumpRolledBack(ctx, cut, attached); err != nil {
			return err
		}
	}
	p.options.Warn(fmt.Sprintf("the chain ends at %s, and a new one begins: %s", p.head.Time.Format(TimeFormat), brokenBy))
	if err := p.beginEpoch(ctx); err != nil {
		return err
	}
	return p.writeDelta(ctx, cut, attached, brokenBy)
}

// beginEpoch makes the next delta the first of an epoch.
func (p *backupProcess) beginEpoch(ctx context.Context) (err error) {
	if p.head.link.Epoch != p.epoch {
		return nil
	}
	if err := mustOwn(ctx, p.to, p.epoch); err != nil {
		return err
	}
	p.attached = Attachments{}
	p.epoch, err = claimEpoch(ctx, p.to)
	return err
}

// writeDelta writes a delta, and stores it in p.head. The delta normally holds the changes between the previous delta
// and the given cut.
//
// If there is no previous delta, or brokenBy is not empty, the delta starts a new chain of deltas. brokenBy says why
// the old chain has ended. The first delta of a chain holds no changes, and only marks the starting point.
func (p *backupProcess) writeDelta(ctx context.Context, cut client.Cut, attached Attachments, brokenBy string) (err error) {
	d := &Delta{
		Cluster: p.options.Cluster, Excluded: p.options.Excluded, Number: 1, Time: cut.Time.UTC(), IntervalMs: p.options.Every.Milliseconds(),
		BrokenBy: brokenBy, EncryptedFor: p.options.Recipients.fingerprint(), SavesUsers: p.options.Users, at: p.to.Sub(p.epoch),
	}
	d.Format, d.UptimeMs = deltaFormat, new(p.clock.uptime().Milliseconds())
	d.setPositions(cut.Positions)
	if p.options.AccessRevision != nil {
		d.AccessRevision = new(p.options.AccessRevision())
	}
	if p.head != nil {
		d.Number = p.head.Number + 1
		if d.Time.Before(p.head.Time) {
			d.SetBackFrom = p.head.Time
		}
	}
	files := newDeltaCreation(p.from, cut, d, p.options.Options)
	if p.head != nil && brokenBy == "" {
		d.Previous, files.beginsEpoch = p.head.link, p.head.link.Epoch != p.epoch
		err = files.writeChanges(ctx, p.head)
	}
	changed := maps.Clone(attached)
	maps.DeleteFunc(changed, func(name string, text []byte) bool { return bytes.Equal(text, p.attached[name]) })
	if err == nil {
		err = files.attach(ctx, changed)
	}
	if err == nil {
		err = p.mustHave(ctx, d.files())
	}
	if err != nil {
		return errors.Join(err, files.removeFiles(ctx))
	}
	if err := p.commit(ctx, d); err != nil {
		// Give up this process's directory (its epoch), so that the retry reserves a new one. The failed write may
		// still create the manifest, so the retry must not use the same path.
		p.epoch = ""
		return err
	}
	maps.Copy(p.attached, changed)
	p.head, p.written, p.clock.headAt = d, d.Time, d.uptime()
	if d.Previous == (Link{}) {
		p.maintenance.adopt(&Chain{First: d, Last: d})
	}
	return nil
}

// commit completes an incremental backup by writing its manifest. It then fails with errSuperseded if another backup
// process has taken over the location.
func (p *backupProcess) commit(ctx context.Context, d *Delta) error {
	text, err := d.encode(p.epoch)
	if err != nil {
		return err
	}
	if err := d.at.WriteFile(ctx, deltaName(d.Number), text); err != nil {
		return err
	}
	return p.mustHave(ctx, append(d.files(), File{Name: deltaName(d.Number), Stored: int64(len(text))}))
}

// mustHave fails unless the epoch has the given files of a delta with their sizes, and is still this process's (B38).
func (p *backupProcess) mustHave(ctx context.Context, files []File) error {
	if err := mustOwn(ctx, p.to, p.epoch); err != nil {
		return err
	}
	at, names := p.to.Sub(p.epoch), make([]string, len(files))
	for i, f := range files {
		names[i] = f.Name
	}
	sizes, err := at.Sizes(ctx, names...)
	if err != nil {
		return err
	}
	return mustBeStored(at, files, sizes)
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
