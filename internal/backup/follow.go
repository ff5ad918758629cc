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
// and waits while another follower writes that.
//
// It returns an error that waiting cannot mend only until its first delta. Later it reports errors, and
// tries again.
func Follow(ctx context.Context, from FollowSource, to Location, o FollowOptions) error {
	if err := o.Validate(); err != nil {
		return err
	}
	f := &follower{from: from, to: to, options: o.withDefaults(), mayWait: true}
	f.upkeep = upkeep{from: from, to: to, options: f.options}
	defer f.upkeep.stop()
	for {
		err := f.step(ctx)
		pause := time.Until(f.began.Add(f.options.Every))
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, errSuperseded):
			f.stepDown()
			continue
		case err != nil && !f.hasWritten && !bulk.Retryable(err) && !errors.Is(err, client.ErrCutLost):
			return err
		case err != nil:
			pause = min(f.options.Every, maxRetryPause)
			f.options.Warn(fmt.Sprintf("no delta was written, and the next attempt is in %v: %v", pause, err))
		}
		f.options.Report(ctx, f.status(err))
		sleep(ctx, pause)
	}
}

// follower is the state of Follow, whose goroutine owns it. Bases, checks and pruning run beside it, in upkeep.
type follower struct {
	from    FollowSource
	to      Location
	options FollowOptions
	upkeep  upkeep

	// term is empty while it must claim one. It has a delta if head is of it.
	term string
	// head is the delta that the next one follows.
	head *Delta
	// attached is what the term has stored of the settings and users. known is what was last read of them,
	// so that a new term and its bases have them while no placement driver answers.
	attached, known Attachments

	began      time.Time // the last step
	hasWritten bool
	// mayWait says that another follower may be at work. yield is how much longer to wait for it.
	mayWait bool
	yield   time.Duration
}

// status takes the result of the last step.
func (f *follower) status(err error) Status {
	u := &f.upkeep
	return Status{Newest: f.head, HasBase: u.hasBase(), Err: cmp.Or(err, u.err, u.damage, u.checkErr), Gap: u.gap}
}

// step writes one delta.
func (f *follower) step(ctx context.Context) error {
	if f.term == "" {
		if err := f.takeOver(ctx); err != nil {
			return err
		}
	}
	f.began = time.Now()
	attached := f.readAttachments(ctx)
	cut, err := f.from.CreateHeldCut(ctx)
	if err != nil {
		return fmt.Errorf("make a cut: %w", err)
	}
	if f.head != nil && !cut.Time.After(f.head.Time) { // another router's clock may be behind
		cut.Time = f.head.Time.Add(time.Millisecond)
	}
	stopHolding := holdCut(ctx, f.from, cut.Token, renewCutEvery)
	err = f.extendOrBeginChain(ctx, cut, attached)
	stopHolding()
	if errors.Is(err, fs.ErrNotExist) { // the directory was removed, and only a claim creates it
		f.term = ""
	}
	if err != nil || !f.upkeep.offer(ctx, f.head, cut, f.attached) {
		releaseCut(ctx, f.from, cut.Token)
	}
	return err
}

func (f *follower) readAttachments(ctx context.Context) Attachments {
	if f.known == nil {
		f.known = Attachments{}
	}
	maps.Copy(f.known, f.options.Attach(ctx))
	return f.known
}

// extendOrBeginChain writes a delta that follows the head, unless that would leave out changes.
func (f *follower) extendOrBeginChain(ctx context.Context, cut client.Cut, attached Attachments) error {
	if f.head != nil && !slices.Equal(f.head.Excluded, f.options.Excluded) {
		return f.beginChain(ctx, cut, attached, "--exclude-namespace has changed")
	}
	err := f.writeDelta(ctx, cut, attached, "")
	if gone, ok := errors.AsType[*client.Error](err); ok && gone.Reason == kvpb.Reason_REASON_HISTORY_GONE {
		return f.beginChain(ctx, cut, attached, gone.Message)
	}
	return err
}

// beginChain ends the chain, whose files stay. A new chain has a term of its own, so that a reader finds
// its beginning without reading every manifest.
func (f *follower) beginChain(ctx context.Context, cut client.Cut, attached Attachments, brokenBy string) (err error) {
	if err := f.options.ConfirmCluster(ctx); err != nil {
		return err
	}
	f.options.Warn(fmt.Sprintf("the chain ends at %s, and a new one begins: %s", f.head.Time.Format(TimeFormat), brokenBy))
	if f.head.link.Term == f.term {
		if err := mustBeNewest(ctx, f.to, f.term); err != nil {
			return err
		}
		if f.term, err = claimTerm(ctx, f.to); err != nil {
			return err
		}
		f.attached = Attachments{}
	}
	return f.writeDelta(ctx, cut, attached, brokenBy)
}

// writeDelta writes a delta after the head. Without a head, or with brokenBy, it is the first of a chain.
func (f *follower) writeDelta(ctx context.Context, cut client.Cut, attached Attachments, brokenBy string) (err error) {
	d := &Delta{
		Cluster: f.options.Cluster, Excluded: f.options.Excluded, Number: 1, Time: cut.Time.UTC(), IntervalMs: f.options.Every.Milliseconds(),
		BrokenBy: brokenBy, EncryptedFor: f.options.Recipients.fingerprint(), SavesUsers: f.options.Users, at: f.to.Sub(f.term),
	}
	d.Format = d.lowestFormat()
	d.setPositions(cut.Positions)
	if f.options.AccessRevision != nil {
		d.AccessRevision = new(f.options.AccessRevision())
	}
	if f.head != nil {
		d.Number = f.head.Number + 1
	}
	files := newDeltaCreation(f.from, cut, d, f.options.Options)
	if f.head != nil && brokenBy == "" {
		d.Previous = f.head.link
		err = files.writeChanges(ctx, f.head)
	}
	changed := maps.Clone(attached)
	maps.DeleteFunc(changed, func(name string, text []byte) bool { return bytes.Equal(text, f.attached[name]) })
	if err == nil {
		err = files.attach(ctx, changed)
	}
	if err != nil {
		return errors.Join(err, files.removeFiles(ctx))
	}
	if err := f.commit(ctx, d); err != nil {
		f.term = "" // the manifest may exist, or appear later, so its name cannot be used again
		return err
	}
	maps.Copy(f.attached, changed)
	f.head, f.hasWritten = d, true
	if d.Previous == (Link{}) {
		f.upkeep.adopt(&Chain{First: d, Last: d})
	}
	return nil
}

func (f *follower) commit(ctx context.Context, d *Delta) error {
	text, err := d.encode(f.term)
	if err != nil {
		return err
	}
	if err := d.at.WriteFile(ctx, deltaName(d.Number), text); err != nil {
		return err
	}
	return mustBeNewest(ctx, f.to, f.term)
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
