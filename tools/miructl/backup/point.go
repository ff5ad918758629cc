package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// Point is a restore point: the state of all keys at one moment of a continuous backup. It consists of a full backup
// (the base) and the incremental backups after it, called deltas. It implements Contents.
//
// Replaying the deltas into a cluster would expose old values and deleted keys, and the restore could not tell its
// own earlier writes from keys that already existed. So a point merges base and deltas on this machine, and a restore
// writes only the result:
//
//  1. The records of all deltas are sorted into a temporary file, by key and then from oldest to newest.
//  2. The base, which is already sorted, is streamed and merged with that file, once for each pass of the restore.
//
// If verification finds the base damaged, the point switches to an older base, which leads to the same state. The
// caller must call Close to remove the temporary file.
type Point struct {
	Base Base
	// Last is the last incremental backup that the restore includes. The location may have newer ones.
	Last *Delta
	// Alternative is another delta that fits the requested time, because the clocks showed that time twice, or nil.
	Alternative *Delta
	// ShiftMs postpones all restored expiries by this many milliseconds. A restore can use it to give each key the
	// TTL that it had at the time of the backup.
	ShiftMs uint64
	// Warn, if set, is called when a corrupt full backup makes the restore use an older one. It is also called when
	// Hold cannot protect the needed files from pruning.
	Warn func(message string)

	chain *Chain
	// deltas lists the incremental backups to apply on top of the full backup, up to and including Last.
	deltas []*Delta
	// sorted holds the sorted records of the incremental backups. It is nil until they are first read.
	sorted *sorter
}

// withLastTime adds a hint to the error about an unusable incremental backup. The hint gives the time of the previous
// backup, to which a restore is still possible.
func withLastTime(err error, last *Delta) error {
	return fmt.Errorf("%w; the last time before it is %s", err, last.Time.Format(TimeFormat))
}

// TimeFormat prints the time of an incremental backup with milliseconds, so that a restore to the printed time
// reaches exactly that backup.
const TimeFormat = "2006-01-02T15:04:05.000Z07:00"

// Point returns the restorable state as of the incremental backup with the given number.
func (c *Chain) Point(ctx context.Context, number uint64) (*Point, error) {
	return c.point(ctx, pointLimit{last: number, at: Latest})
}

// point returns the newest restorable state within a limit, starting from the newest base within it.
func (c *Chain) point(ctx context.Context, limit pointLimit) (*Point, error) {
	var base Base
	for _, b := range c.Bases {
		if limit.includes(b.Number, b.Time) {
			base = b
		}
	}
	if base.At == nil {
		return nil, c.errNoBase()
	}
	p, err := c.pointFrom(ctx, base, limit)
	return p, c.explainPruned(ctx, base, err)
}

func (c *Chain) pointFrom(ctx context.Context, base Base, limit pointLimit) (*Point, error) {
	p := &Point{Base: base, chain: c}
	for d, err := range c.deltas(ctx, p.Base.Number, limit.last) {
		switch {
		case err != nil && p.Last != nil:
			return nil, withLastTime(err, p.Last)
		case err != nil:
			return nil, err
		case base.mustMatch(d) != nil:
			return nil, base.mustMatch(d)
		case !limit.includes(d.Number, d.Time):
			return p, nil
		case p.Last != nil:
			// To save memory, drop the previous incremental backup's Positions, which has an entry for every shard.
			// Only the newest backup keeps that list.
			p.Last.Positions, p.Last.HistoryIDs = nil, nil
			p.deltas = append(p.deltas, d)
		}
		p.Last = d
		if d.Number >= limit.datedFrom && d.Time.Equal(limit.at) {
			break
		}
	}
	return p, nil
}

// mustMatch checks that a full backup and an incremental backup with the same number come from the same cut. It
// fails with ErrDamaged if they do not.
func (b Base) mustMatch(d *Delta) error {
	if d.Number == b.Number && (!d.Time.Equal(b.Time) || d.Cluster != b.Manifest.Cluster) {
		return damage(b.At, manifestName, "it is not of the cut of "+deltaName(d.Number))
	}
	return nil
}

// deltas yields the manifests of the incremental backups with the numbers [first, last], in order. It checks that
// each manifest links to its predecessor, and stops at the first error.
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

// Verify reads and checks all full and incremental backups in c. It reports progress by adding one to done.Records
// for each incremental backup.
func (c *Chain) Verify(ctx context.Context, done *bulk.Progress) error {
	err := c.verify(beginWork(ctx), done)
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

// Deltas returns how many incremental backups a restore applies on top of the full backup.
func (p *Point) Deltas() int { return len(p.deltas) }

// Bytes estimates the total size of the keys and values to restore. A key that several incremental backups change
// counts several times.
func (p *Point) Bytes() int64 {
	bytes := p.Base.Manifest.Bytes
	for _, d := range p.deltas {
		bytes += d.Size().Bytes
	}
	return bytes
}

// Attachments returns the settings and users as they were at the time that is restored.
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

// Close removes the temporary file in which the records of the incremental backups were sorted.
func (p *Point) Close() {
	if p.sorted != nil {
		p.sorted.close()
		p.sorted = nil
	}
}

// verify reads all data that the restore needs. If the full backup is corrupt, it switches to the next older full
// backup and tries again.
func (p *Point) verify(ctx context.Context, done *bulk.Progress, visit func(*kvpb.Record)) error {
	if err := p.sortDeltas(ctx, done); err != nil {
		return p.chain.explainPruned(ctx, p.Base, err)
	}
	damaged := visitAll(ctx, p.sections(ctx, true), done, visit)
	base, found := p.olderBase()
	if !found || !errors.Is(damaged, ErrDamaged) {
		return damaged
	}
	older, err := p.chain.pointFrom(ctx, base, pointLimit{last: p.Last.Number, at: Latest})
	if err != nil {
		return errors.Join(damaged, err)
	}
	if p.Warn != nil {
		p.Warn(fmt.Sprintf("%v; trying the base of %s and the deltas after it", damaged, base.Time.Format(TimeFormat)))
	}
	p.Close()
	p.Base, p.deltas = base, older.deltas
	if err := p.verify(ctx, done, visit); err != nil {
		return errors.Join(damaged, err)
	}
	return nil
}

// olderBase returns the base that precedes p.Base in p.chain, if there is one.
func (p *Point) olderBase() (_ Base, found bool) {
	for _, b := range slices.Backward(p.chain.Bases) {
		if b.Number < p.Base.Number {
			return b, true
		}
	}
	return Base{}, false
}

// sortDeltas sorts the records of the incremental backups into the temporary file, unless that is already done.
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
	if err := sorted.spill(); err != nil {
		sorted.close()
		return tempError(err)
	}
	p.sorted = sorted
	return nil
}

func (p *Point) records(ctx context.Context) iter.Seq2[*kvpb.Record, error] {
	return pointSection{p, p.baseFiles().whole()}.records(ctx)
}

func (p *Point) baseFiles() fullBackup { return fullBackup{p.Base.Manifest, p.Base.At} }

// sections divides the point as its base is divided. The deltas must be sorted already, as they are after verify.
func (p *Point) sections(ctx context.Context, borrowed bool) (all []recordSource) {
	for _, base := range p.divideBase(ctx, borrowed) {
		all = append(all, pointSection{p, base})
	}
	return all
}

func (p *Point) divideBase(ctx context.Context, borrowed bool) []section {
	return p.baseFiles().divide(ctx, min(maxSections, p.sorted.maxReaders()), borrowed)
}

// pointSection is a [section] of a base with the changes in its range.
type pointSection struct {
	point *Point
	base  section
}

func (s pointSection) records(ctx context.Context) iter.Seq2[*kvpb.Record, error] {
	p := s.point
	return func(yield func(*kvpb.Record, error) bool) {
		err := p.sortDeltas(ctx, new(bulk.Progress))
		if err == nil {
			err = mergeChanges(s.base.records(ctx), p.sorted.records(s.base.keys), func(r *kvpb.Record) error {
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
