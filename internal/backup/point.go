package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Point is the state of all keys at one delta: a base and the deltas after it. It implements Contents.
//
// It merges them on this machine, and a restore writes only the result. So no older value and no deleted key
// ever reaches the cluster, and the rules for keys that exist apply as to any backup. The deltas are sorted
// into a temporary file; the base is streamed. Close removes that file.
type Point struct {
	Base Base
	// Last is the delta whose cut is restored.
	Last *Delta
	// ShiftMs is added to all expiries.
	ShiftMs uint64
	// Warn, if set, is told when an older base replaces a damaged one.
	Warn func(message string)

	chain  *Chain
	deltas []*Delta // after the base
	sorted *sorter  // nil before the first read
}

// PointAt returns the newest point that is not after a time.
func PointAt(ctx context.Context, chains []*Chain, at time.Time) (*Point, error) {
	for _, c := range slices.Backward(chains) {
		if len(c.Bases) > 0 && !c.Bases[0].Time.After(at) {
			return c.pointAt(ctx, at)
		}
		// An older chain must not stand in for a damaged one.
		if err := c.errNoBase(); !c.First.Time.After(at) && errors.Is(err, ErrDamaged) {
			return nil, err
		}
	}
	for _, c := range chains {
		if len(c.Bases) > 0 {
			return nil, fmt.Errorf("%w of that time in %s: the oldest is of %s", ErrNoBackup, c.at, c.Bases[0].Time.Format(TimeFormat))
		}
	}
	return nil, fmt.Errorf("%w yet: the first base is not complete", ErrNoBackup)
}

// pointAt does not let the last readable delta stand in for a damaged one after it.
func (c *Chain) pointAt(ctx context.Context, at time.Time) (*Point, error) {
	p, err := c.point(ctx, c.Last.Number, at)
	if err == nil && c.damagedEnd != nil && at.After(c.Last.Time) {
		return nil, withLastTime(c.damagedEnd, c.Last)
	}
	return p, err
}

// withLastTime adds the time that can still be restored to the error of a delta.
func withLastTime(err error, last *Delta) error {
	return fmt.Errorf("%w; the last time before it is %s", err, last.Time.Format(TimeFormat))
}

// TimeFormat shows the time of a delta so that a restore to it reaches that delta.
const TimeFormat = "2006-01-02T15:04:05.000Z07:00"

// Point returns the point of one of the chain's deltas.
func (c *Chain) Point(ctx context.Context, number uint64) (*Point, error) {
	return c.point(ctx, number, c.Last.Time)
}

// point goes from the newest base that fits up to a delta or a time.
func (c *Chain) point(ctx context.Context, last uint64, at time.Time) (*Point, error) {
	var base Base
	for _, b := range c.Bases {
		if b.Number <= last && !b.Time.After(at) {
			base = b
		}
	}
	if base.At == nil {
		return nil, c.errNoBase()
	}
	p, err := c.pointFrom(ctx, base, last, at)
	return p, c.explainPruned(ctx, base, err)
}

func (c *Chain) pointFrom(ctx context.Context, base Base, last uint64, at time.Time) (*Point, error) {
	p := &Point{Base: base, chain: c}
	for d, err := range c.deltas(ctx, p.Base.Number, last) {
		switch {
		case err != nil && p.Last != nil:
			return nil, withLastTime(err, p.Last)
		case err != nil:
			return nil, err
		case base.mustMatch(d) != nil:
			return nil, base.mustMatch(d)
		case d.Time.After(at):
			return p, nil
		case p.Last != nil:
			p.Last.Positions = nil // they would take most of the memory
			p.deltas = append(p.deltas, d)
		}
		p.Last = d
		if d.Time.Equal(at) {
			break
		}
	}
	return p, nil
}

// mustMatch fails if a delta has the number of the base, and another cut.
func (b Base) mustMatch(d *Delta) error {
	if d.Number == b.Number && (!d.Time.Equal(b.Time) || d.Cluster != b.Manifest.Cluster) {
		return damage(b.At, manifestName, "it is not of the cut of "+deltaName(d.Number))
	}
	return nil
}

// deltas yields some manifests in order, each checked against the one before, and stops at the first error.
func (c *Chain) deltas(ctx context.Context, first, last uint64) iter.Seq2[*Delta, error] {
	return func(yield func(*Delta, error) bool) {
		var previous *Delta
		for ; first <= last; first += ReadsAtOnce {
			read := make([]*Delta, min(ReadsAtOnce, last-first+1))
			errs := make([]error, len(read))
			var reading errgroup.Group
			for i := range read {
				reading.Go(func() error {
					read[i], errs[i] = c.Delta(ctx, first+uint64(i))
					return nil
				})
			}
			_ = reading.Wait()
			for i, d := range read {
				if errs[i] == nil && previous != nil {
					errs[i] = d.mustFollow(previous.link)
				}
				if !yield(d, errs[i]) || errs[i] != nil {
					return
				}
				previous = d
			}
		}
	}
}

// Verify reads all bases and deltas of the chain. It counts the deltas in done.Records.
func (c *Chain) Verify(ctx context.Context, done *bulk.Progress) error {
	err := c.verify(ctx, done)
	if len(c.Bases) == 0 {
		return err
	}
	return c.explainPruned(ctx, c.Bases[0], err)
}

func (c *Chain) verify(ctx context.Context, done *bulk.Progress) error {
	for _, b := range c.Bases {
		if err := b.Manifest.Verify(ctx, b.At, new(bulk.Progress)); err != nil {
			return err
		}
	}
	var window []*Delta
	for d, err := range c.deltas(ctx, c.First.Number, c.Last.Number) {
		if err != nil {
			return cmp.Or(c.verifyDeltas(ctx, window, done), err)
		}
		window = append(window, d)
		if len(window) < ReadsAtOnce {
			continue
		}
		if err := c.verifyDeltas(ctx, window, done); err != nil {
			return err
		}
		window = nil
	}
	return c.verifyDeltas(ctx, window, done)
}

func (c *Chain) verifyDeltas(ctx context.Context, deltas []*Delta, done *bulk.Progress) error {
	for d := range prefetchAll(ctx, deltas, (*Delta).files) {
		if err := d.Verify(ctx); err != nil {
			return err
		}
		for _, b := range c.Bases {
			if err := b.mustMatch(d); err != nil {
				return err
			}
		}
		done.Records.Add(1)
	}
	return nil
}

// Deltas is how many follow the base.
func (p *Point) Deltas() int { return len(p.deltas) }

// Bytes estimates those of the keys and values.
func (p *Point) Bytes() int64 {
	bytes := p.Base.Manifest.Bytes
	for _, d := range p.deltas {
		bytes += d.Size().Bytes
	}
	return bytes
}

// Attachments returns the settings and users as they were at the point.
func (p *Point) Attachments(ctx context.Context) (Attachments, error) {
	attached, err := p.readAttachments(ctx)
	return attached, p.chain.explainPruned(ctx, p.Base, err)
}

func (p *Point) readAttachments(ctx context.Context) (Attachments, error) {
	attached, err := p.Base.Manifest.Unlock(ctx, p.Base.At)
	if err != nil {
		return nil, err
	}
	for d := range prefetchAll(ctx, p.deltas, (*Delta).attachedFiles) {
		changed, err := d.Attachments(ctx)
		if err != nil {
			return nil, err
		}
		maps.Copy(attached, changed)
	}
	return attached, nil
}

// Close removes the temporary file.
func (p *Point) Close() {
	if p.sorted != nil {
		p.sorted.close()
		p.sorted = nil
	}
}

// verify goes back to older bases while the point's own is damaged. They lead to the same state.
func (p *Point) verify(ctx context.Context, done *bulk.Progress, probes *bulk.Probes) error {
	if err := p.sortDeltas(ctx, done); err != nil {
		return p.chain.explainPruned(ctx, p.Base, err)
	}
	damaged := p.verifyMerged(ctx, done, probes)
	base, found := p.olderBase()
	if !found || !errors.Is(damaged, ErrDamaged) {
		return damaged
	}
	older, err := p.chain.pointFrom(ctx, base, p.Last.Number, p.Last.Time)
	if err != nil {
		return errors.Join(damaged, err)
	}
	if p.Warn != nil {
		p.Warn(fmt.Sprintf("%v; trying the base of %s and the deltas after it", damaged, base.Time.Format(TimeFormat)))
	}
	p.Close()
	p.Base, p.deltas = base, older.deltas
	if err := p.verify(ctx, done, probes); err != nil {
		return errors.Join(damaged, err)
	}
	return nil
}

// olderBase returns the base before the point's own.
func (p *Point) olderBase() (_ Base, found bool) {
	for _, b := range slices.Backward(p.chain.Bases) {
		if b.Number < p.Base.Number {
			return b, true
		}
	}
	return Base{}, false
}

func (p *Point) verifyMerged(ctx context.Context, done *bulk.Progress, probes *bulk.Probes) error {
	for r, err := range p.records(ctx) {
		if err != nil {
			return err
		}
		done.Bytes.Add(sizeOf(r))
		done.Records.Add(keysIn(r))
		if isPiece(r) && keysIn(r) > 0 {
			probes.Note(r.Key)
		}
	}
	return nil
}

func (p *Point) sortDeltas(ctx context.Context, done *bulk.Progress) error {
	if p.sorted != nil {
		return nil
	}
	sorted := &sorter{limit: sortBytes}
	for d := range prefetchAll(ctx, p.deltas, (*Delta).partFiles) {
		for r, err := range d.records(ctx) {
			if err == nil {
				err = sorted.add(r)
			}
			if err != nil {
				sorted.close()
				return err
			}
			done.Bytes.Add(sizeOf(r))
		}
	}
	p.sorted = sorted
	return nil
}

func (p *Point) records(ctx context.Context) iter.Seq2[*kvpb.Record, error] {
	return func(yield func(*kvpb.Record, error) bool) {
		err := p.sortDeltas(ctx, new(bulk.Progress))
		if err == nil {
			err = mergeChanges(p.Base.Manifest.records(ctx, p.Base.At), p.sorted.records(), func(r *kvpb.Record) error {
				if err := ctx.Err(); err != nil {
					return err
				}
				shiftExpiries(r, p.ShiftMs)
				if !yield(r, nil) {
					return errStopped
				}
				return nil
			})
		}
		if err != nil && !errors.Is(err, errStopped) {
			yield(nil, p.chain.explainPruned(ctx, p.Base, err))
		}
	}
}
