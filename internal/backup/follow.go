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

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// FollowSource is what Follow asks of a client.
type FollowSource interface {
	Source
	Cutter
	CreateHeldCut(ctx context.Context) (client.Cut, error)
	CutChanges(ctx context.Context, token []byte, after *kvpb.CutPosition) (*kvpb.CutChangesResponse, error)
	DumpAtCut(ctx context.Context, token, key []byte, offset uint64, stretches ...uint64) (client.Piece, error)
}

// Follow keeps a continuous backup in a location until ctx ends: a delta at each interval, a new base now
// and then, and nothing that is older than Keep needs. It goes on from the chain that the location holds,
// and waits while another backup process writes that.
//
// It returns an error that waiting cannot mend only until its first delta. Later it reports errors, and
// tries again.
func Follow(ctx context.Context, from FollowSource, to Location, o FollowOptions) error {
	if err := o.Validate(); err != nil {
		return err
	}
	p := &backupProcess{from: from, to: to, options: o.withDefaults(), mayHavePredecessor: true}
	p.maintenance = maintenance{from: from, to: to, options: p.options}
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
		case err != nil && !p.hasWritten && !bulk.Retryable(err) && !errors.Is(err, client.ErrCutLost):
			return err
		case err != nil:
			pause = min(p.options.Every, maxRetryPause)
			p.options.Warn(fmt.Sprintf("no delta was written, and the next attempt is in %v: %v", pause, err))
		}
		p.options.Report(ctx, p.status(err))
		sleep(ctx, pause)
	}
}

// backup process is the state of Follow, whose goroutine owns it. Bases, checks and pruning run beside it, in maintenance.
type backupProcess struct {
	from        FollowSource
	to          Location
	options     FollowOptions
	maintenance maintenance

	// epoch is empty while it must claim one. It has a delta if head is of it.
	epoch string
	// head is the delta that the next one follows.
	head *Delta
	// attached is what the epoch has stored of the settings and users. known is what was last read of them,
	// so that a new epoch and its bases have them while no placement driver answers.
	attached, known Attachments

	began      time.Time // the last step
	hasWritten bool
	// mayHavePredecessor says that another backup process may be at work. yield is how much longer to wait for it.
	mayHavePredecessor bool
	extraWait          time.Duration
}

// status takes the result of the last step.
func (p *backupProcess) status(err error) Status {
	u := &p.maintenance
	return Status{Newest: p.head, HasBase: u.hasBase(), Err: cmp.Or(err, u.err, u.damage, u.checkErr), Gap: u.gap}
}

// step writes one delta.
func (p *backupProcess) step(ctx context.Context) error {
	if p.epoch == "" {
		if err := p.takeOver(ctx); err != nil {
			return err
		}
	}
	p.began = time.Now()
	attached := p.readAttachments(ctx)
	cut, err := p.from.CreateHeldCut(ctx)
	if err != nil {
		return fmt.Errorf("make a cut: %w", err)
	}
	if p.head != nil && !cut.Time.After(p.head.Time) { // another router's clock may be behind
		cut.Time = p.head.Time.Add(time.Millisecond)
	}
	stopHolding := holdCut(ctx, p.from, cut.Token, renewCutEvery)
	err = p.extendOrBeginChain(ctx, cut, attached)
	stopHolding()
	if errors.Is(err, fs.ErrNotExist) { // the directory was removed, and only a claim creates it
		p.epoch = ""
	}
	if err != nil || !p.maintenance.startDueJob(ctx, p.head, cut, p.attached) {
		releaseCut(ctx, p.from, cut.Token)
	}
	return err
}

func (p *backupProcess) readAttachments(ctx context.Context) Attachments {
	if p.known == nil {
		p.known = Attachments{}
	}
	maps.Copy(p.known, p.options.Attach(ctx))
	return p.known
}

// extendOrBeginChain writes a delta that follows the head, unless that would leave out changes.
func (p *backupProcess) extendOrBeginChain(ctx context.Context, cut client.Cut, attached Attachments) error {
	if p.head != nil && !slices.Equal(p.head.Excluded, p.options.Excluded) {
		return p.beginChain(ctx, cut, attached, "--exclude-namespace has changed")
	}
	err := p.writeDelta(ctx, cut, attached, "")
	if gone, ok := errors.AsType[*client.Error](err); ok && gone.Reason == kvpb.Reason_REASON_HISTORY_GONE {
		return p.beginChain(ctx, cut, attached, gone.Message)
	}
	return err
}

// beginChain ends the chain, whose files stay. A new chain has an epoch of its own, so that a reader finds
// its beginning without reading every manifest.
func (p *backupProcess) beginChain(ctx context.Context, cut client.Cut, attached Attachments, brokenBy string) (err error) {
	if err := p.options.ConfirmCluster(ctx); err != nil {
		return err
	}
	p.options.Warn(fmt.Sprintf("the chain ends at %s, and a new one begins: %s", p.head.Time.Format(TimeFormat), brokenBy))
	if p.head.link.Epoch == p.epoch {
		if err := mustBeNewest(ctx, p.to, p.epoch); err != nil {
			return err
		}
		if p.epoch, err = claimEpoch(ctx, p.to); err != nil {
			return err
		}
		p.attached = Attachments{}
	}
	return p.writeDelta(ctx, cut, attached, brokenBy)
}

// writeDelta writes a delta after the head. Without a head, or with brokenBy, it is the first of a chain.
func (p *backupProcess) writeDelta(ctx context.Context, cut client.Cut, attached Attachments, brokenBy string) (err error) {
	d := &Delta{
		Cluster: p.options.Cluster, Excluded: p.options.Excluded, Number: 1, Time: cut.Time.UTC(), IntervalMs: p.options.Every.Milliseconds(),
		BrokenBy: brokenBy, EncryptedFor: p.options.Recipients.fingerprint(), SavesUsers: p.options.Users, at: p.to.Sub(p.epoch),
	}
	d.Format = d.lowestFormat()
	d.setPositions(cut.Positions)
	if p.options.AccessRevision != nil {
		d.AccessRevision = new(p.options.AccessRevision())
	}
	if p.head != nil {
		d.Number = p.head.Number + 1
	}
	files := newDeltaCreation(p.from, cut, d, p.options.Options)
	if p.head != nil && brokenBy == "" {
		d.Previous = p.head.link
		err = files.writeChanges(ctx, p.head)
	}
	changed := maps.Clone(attached)
	maps.DeleteFunc(changed, func(name string, text []byte) bool { return bytes.Equal(text, p.attached[name]) })
	if err == nil {
		err = files.attach(ctx, changed)
	}
	if err != nil {
		return errors.Join(err, files.removeFiles(ctx))
	}
	if err := p.commit(ctx, d); err != nil {
		p.epoch = "" // the manifest may exist, or appear later, so its name cannot be used again
		return err
	}
	maps.Copy(p.attached, changed)
	p.head, p.hasWritten = d, true
	if d.Previous == (Link{}) {
		p.maintenance.adopt(&Chain{First: d, Last: d})
	}
	return nil
}

func (p *backupProcess) commit(ctx context.Context, d *Delta) error {
	text, err := d.encode(p.epoch)
	if err != nil {
		return err
	}
	if err := d.at.WriteFile(ctx, deltaName(d.Number), text); err != nil {
		return err
	}
	return mustBeNewest(ctx, p.to, p.epoch)
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
