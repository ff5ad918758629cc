package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// A new standby cluster loads all keys from the primary's backup, and then applies incremental backups. If one of
// those is missing, or keys were lost, the standby must load all keys again (B15). A reload has four steps:
//
//  1. Read all files, so that a corrupt backup is found before the cluster changes.
//  2. Mark all shards as reloading. The mark keeps a mixture of old and new data from being made writable by
//     accident.
//  3. Delete the keys that the backup lacks, copy the users, and write all keys.
//  4. Record the progress in the shards, which removes the mark.
//
// If miructl finds the mark of an interrupted reload, it starts over with the backup's newest state. That is safe,
// because the result of step 3 does not depend on the cluster's old data.

// Reload replaces the contents of a standby or a read-only cluster with the newest state of the backup. Afterwards
// the cluster is a standby that follows this backup.
func (s *Standby) Reload(ctx context.Context) error {
	if _, err := s.readReplaceable(ctx); err != nil {
		return err
	}
	point, err := s.firstPoint(ctx)
	if err != nil {
		return err
	}
	defer point.Close()
	// The cluster may have the only copy of what those deltas hold (B39).
	if lost := point.chain.damagedEnd; lost != nil {
		return fmt.Errorf("%w; to load an older state, first remove the files and bases after delta %d", lost, point.chain.Last.Number)
	}
	return s.load(ctx, point, func(ctx context.Context) error {
		found, err := s.readReplaceable(ctx)
		if err != nil {
			return err
		}
		s.sink.begin(found.modeEpoch)
		if found.promoted {
			if err := s.sink.forgetPromotion(ctx); err != nil {
				return err
			}
		}
		return s.setNote(ctx, standbyNote{Owner: s.owner, Primary: point.Last.Cluster}.reloading(point.Last, s.sink.signs))
	})
}

// readReplaceable reads the state of the shards before all keys are replaced with those of a backup. It fails if any
// shard accepts writes from clients.
//
// The exception is a shard of a standby cluster that has lost its data. The loss has reset that shard to the default,
// which is writable.
func (s *Standby) readReplaceable(ctx context.Context) (standbyState, error) {
	modes, err := s.sink.exchange(ctx, nil)
	if err != nil {
		return standbyState{}, err
	}
	found, err := stateOfModes(modes)
	for _, m := range modes {
		if m.Kind == kvpb.ModeKind_MODE_KIND_READ_WRITE && (m.Epoch > 0 || !found.following) {
			return found, fmt.Errorf("%w: it accepts writes; to replace its keys, first run miructl cluster mode read-only", ErrNoStandby)
		}
	}
	return found, err
}

// firstPoint returns the restore point from which a new standby loads its data: the newest usable point of the
// primary's backup. It fails if the backup was taken from the standby cluster itself.
func (s *Standby) firstPoint(ctx context.Context) (*Point, error) {
	chains, err := ReadChains(ctx, s.from, s.options.Identities)
	if err != nil {
		return nil, err
	}
	if len(chains) == 0 {
		return nil, fmt.Errorf("%w in %s: start miructl backup follow on the primary", ErrNoBackup, s.from)
	}
	chain := chains[len(chains)-1]
	if chain.Last.Cluster == s.options.Cluster {
		return nil, fmt.Errorf("%w: %s is its own backup; are --endpoints those of the standby?", ErrNoStandby, s.from)
	}
	return chain.newestPoint(ctx)
}

// newestPoint returns the newest state of the backup that is final. The last incremental backup is not final, because a
// backup process that takes over may replace it (B11). So the result is the incremental backup before the last, or the
// newest base if that is later.
func (c *Chain) newestPoint(ctx context.Context) (*Point, error) {
	if len(c.Bases) == 0 {
		return nil, c.errNoBase()
	}
	return c.Point(ctx, max(c.Last.Number-1, c.newestBase().Number))
}

// firstNote returns the initial note. It fails if the backup cannot be decrypted, or if the cluster is not empty. These
// mistakes must be caught now, because the cluster will refuse clients' writes once it is a standby.
func (s *Standby) firstNote(ctx context.Context, wasReadOnly bool) (standbyNote, error) {
	point, err := s.firstPoint(ctx)
	if err != nil {
		return standbyNote{}, err
	}
	defer point.Close()
	if _, err := point.Attachments(ctx); err != nil { // this checks that the secret key can decrypt the backup
		return standbyNote{}, err
	}
	if err := s.closeIfEmpty(ctx, wasReadOnly); err != nil {
		return standbyNote{}, err
	}
	return standbyNote{Primary: point.Last.Cluster, Loaded: s.sink.signs.marks}.at(point.Last), nil
}

// closeIfEmpty makes an empty cluster read-only. The first look for keys spares a cluster in use the outage. Only the
// second is certain, because no client can write any more. No shard has a note before it, so a process that is killed in
// between looks again.
func (s *Standby) closeIfEmpty(ctx context.Context, wasReadOnly bool) error {
	if err := s.mustBeEmpty(ctx); err != nil {
		return err
	}
	if err := s.sink.raiseModeEpoch(ctx, kvpb.ModeKind_MODE_KIND_READ_ONLY, nil); err != nil {
		return fmt.Errorf("%w; %s", err, mayBeReadOnly)
	}
	err := s.mustBeEmpty(ctx)
	if err != nil && (wasReadOnly || s.sink.raiseModeEpoch(ctx, kvpb.ModeKind_MODE_KIND_READ_WRITE, nil) != nil) {
		return fmt.Errorf("%w; %s", err, mayBeReadOnly)
	}
	return err
}

const mayBeReadOnly = "the cluster may refuse writes until miructl cluster mode read-write"

func (s *Standby) mustBeEmpty(ctx context.Context) error {
	for _, err := range s.sink.Scan(ctx, client.Range{Limit: 1, KeysOnly: true, Loose: true}) {
		return cmp.Or(err, fmt.Errorf("%w: it holds keys; use a new cluster, or replace them with miructl standby reload", ErrNoStandby))
	}
	return nil
}

// finishLoad copies all keys from the backup to the standby cluster. An earlier attempt may have been interrupted.
//
// Normally finishLoad loads the backup as of s.note.At, like the earlier attempt, so the keys already written stay
// correct. In two cases it starts over with the backup's newest state:
//   - A newer full backup exists.
//   - The earlier attempt was a reload, which replaces the standby's existing data.
func (s *Standby) finishLoad(ctx context.Context) error {
	chains, err := s.chainsOfPrimary(ctx)
	if err != nil {
		return err
	}
	chain := newestWithBase(chains)
	if chain == nil {
		return fmt.Errorf("%w in %s: it has no complete base", ErrNoBackup, s.from)
	}
	if at := s.note.At; s.note.Reloading || !chain.has(at) || chain.newestBase().Number > at.Number {
		return s.reload(ctx, chain)
	}
	s.report(ctx, nil, false)
	point, err := chain.Point(ctx, s.note.At.Number)
	if err != nil {
		return err
	}
	defer point.Close()
	return s.load(ctx, point, func(context.Context) error { return nil })
}

// isGap reports whether an error means that the next incremental backup is lost, corrupt or already deleted.
func isGap(err error) bool {
	return errors.Is(err, ErrChainEnded) || errors.Is(err, ErrDamaged) || errors.Is(err, ErrPruned)
}

// reloadIfSafe lets a standby continue after a gap or a loss of keys. It loads all keys again from a base that is newer
// than the standby's data, or after a loss also from one that leads to that data. It refuses if the primary may have
// lost writes, because the standby may then hold their only copy.
func (s *Standby) reloadIfSafe(ctx context.Context, why error) error {
	chains, err := s.chainsOfPrimary(ctx)
	if err != nil {
		return fmt.Errorf("%w; %w", why, err)
	}
	if s.primaryMayLackWrites(ctx, chains) {
		return fmt.Errorf("%w; %w", why, ErrDiverged)
	}
	chain := newestWithBase(chains)
	isNewer := chain != nil && s.note.precedes(chains, chain, chain.newestBase().Number, chain.newestBase().Time)
	leadsHere := chain != nil && !isGap(why) && chain.has(s.note.At)
	if !isNewer && !leadsHere {
		return fmt.Errorf("%w; the standby reloads when miructl backup follow has written a newer base", why)
	}
	s.options.Log(fmt.Sprintf("reloading: %v", why))
	return s.reload(ctx, chain)
}

// chainsOfPrimary returns the backup's chains. It fails if there is no chain, or if a chain belongs to a cluster other
// than the standby's primary.
func (s *Standby) chainsOfPrimary(ctx context.Context) ([]*Chain, error) {
	chains, err := ReadChains(ctx, s.from, s.options.Identities)
	if len(chains) == 0 {
		return nil, cmp.Or(err, fmt.Errorf("%w in %s: check the location", ErrNoBackup, s.from))
	}
	for _, c := range chains {
		if c.Last.Cluster != s.note.Primary {
			return nil, fmt.Errorf("%w of %s: it follows cluster %s, not %.40q; check the location, or change over with miructl standby reload",
				ErrNoStandby, s.from, s.note.Primary, c.Last.Cluster)
		}
	}
	return chains, nil
}

// newestWithBase returns the newest chain that has a base, or nil.
func newestWithBase(chains []*Chain) *Chain {
	for _, c := range slices.Backward(chains) {
		if len(c.Bases) > 0 {
			return c
		}
	}
	return nil
}

// primaryMayLackWrites reports whether the primary may have lost writes that the standby has. It looks for two signs
// of a recovery or rollback since the standby's last update:
//  1. The backup has started a new chain (a series of incremental backups), and Delta.BrokenBy gives data loss as the
//     reason.
//  2. The value of Delta.recoveries has changed, as it does with every recovery.
//
// The first sign alone is not reliable, because BrokenBy describes only one shard, and old backup files get deleted.
func (s *Standby) primaryMayLackWrites(ctx context.Context, chains []*Chain) bool {
	newest, at := chains[len(chains)-1], s.note.At
	// If the primary loses writes, its backup starts a new chain. So if the standby has already reached the newest
	// chain, the primary has all of the standby's writes.
	if newest.has(at) {
		return false
	}
	for _, c := range chains {
		if s.note.precedes(chains, c, c.First.Number, c.First.Time) && lineage.SaysLoss(c.First.BrokenBy) {
			return true
		}
	}
	if s.note.Recoveries != 0 {
		return s.note.Recoveries != newest.Last.recoveries()
	}
	own, err := readDelta(ctx, s.from, at.Epoch, at.Number, nil)
	return err != nil || own.recoveries() != newest.Last.recoveries()
}

// reload replaces the cluster's contents with the newest restore point of the given chain.
func (s *Standby) reload(ctx context.Context, chain *Chain) error {
	point, err := chain.newestPoint(ctx)
	if err != nil {
		return err
	}
	defer point.Close()
	return s.load(ctx, point, func(ctx context.Context) error { return s.setNote(ctx, s.note.reloading(point.Last, s.sink.signs)) })
}

// load copies all keys to the standby cluster, as the backup has them at the given point. It first verifies the
// backup's files, then calls mark(), and only then changes the cluster. mark() lets the caller record that the load
// has begun.
func (s *Standby) load(ctx context.Context, point *Point, mark func(context.Context) error) error {
	if err := s.options.CheckClock(ctx); err != nil {
		return err
	}
	ctx = beginWork(ctx)
	o := RestoreOptions{Merge: true, Existing: Overwrite, ClockLead: s.sink.signs.clockLead()}
	o.Checked = func(ctx context.Context) error {
		attached, err := point.Attachments(ctx)
		if err != nil {
			return err
		}
		if err := mark(ctx); err != nil {
			return err
		}
		for _, name := range point.Last.Excluded {
			s.options.Log(fmt.Sprintf("the backup leaves out namespace %s, so the standby will have none of its keys", name))
		}
		s.report(ctx, nil, false)
		if err := s.deleteHeads(ctx); err != nil {
			return err
		}
		if err := s.sweep(ctx, point, o.ClockLead); err != nil {
			return err
		}
		return s.attach(ctx, attached, Final)
	}
	restored, err := Restore(ctx, s.sink, point, o, s.options.Progress)
	// If a key in the backup has expired during the restore, the restore has skipped it. The cluster may then still
	// hold an older value of that key. A second call of s.sweep deletes such values.
	if err == nil && restored.Expired > 0 {
		err = s.sweep(ctx, point, o.ClockLead)
	}
	if err != nil {
		return err
	}
	s.tail = &Tail{At: s.from, Identities: s.options.Identities}
	return s.complete(ctx, point.Last)
}

// deleteHeads precedes all other changes of a reload. A router that has served an etcd of a former primary answers reads
// for as long as it finds the same head. Otherwise it sends a command, which a standby refuses.
func (s *Standby) deleteHeads(ctx context.Context) error {
	if !s.note.Reloading {
		return nil
	}
	names, err := s.options.Etcds(ctx)
	if err != nil {
		return fmt.Errorf("look for the standby's etcds: %w", err)
	}
	var ops []client.Op
	for _, name := range names {
		ops = append(ops, client.DeleteOp(headOfEtcd(name)))
	}
	r := &restoration{options: RestoreOptions{}.withDefaults(), done: s.options.Progress}
	for batch := range slices.Chunk(ops, batchRecords) {
		if err := r.delete(ctx, s.sink, batch); err != nil {
			return err
		}
	}
	return nil
}

// Before a standby reloads its data, Standby.sweep deletes the keys that the backup lacks. sweepKeys is how many of
// the cluster's keys it lists at a time. It compares them with the backup only afterwards, so no scan stays open for
// long.
const sweepKeys = 8192

// sweep deletes the standby cluster's obsolete keys. A key is obsolete if it is missing or expired in the backup at
// the given point. A standby's first load needs no sweep, because it starts with an empty cluster.
func (s *Standby) sweep(ctx context.Context, point *Point, clockLead time.Duration) error {
	if !s.note.Reloading {
		return nil
	}
	r := &restoration{to: s.sink, done: s.options.Progress, options: RestoreOptions{ClockLead: clockLead}.withDefaults()}
	// The first error stops only the reading, because a cancelled deletion could still take effect later.
	group, reading := errgroup.WithContext(ctx)
	for _, base := range point.divideBase(ctx, false) {
		group.Go(func() error {
			return s.sweepRange(ctx, r, base.keys, pointSection{point, base}.records(reading))
		})
	}
	return group.Wait()
}

// sweepRange deletes the keys of a range that are not among its records.
func (s *Standby) sweepRange(ctx context.Context, r *restoration, within keyRange, wanted iter.Seq2[*kvpb.Record, error]) error {
	records := newCursor(wanted)
	defer records.stop()
	for {
		keys, err := r.scanKeys(ctx, within)
		if err != nil || len(keys) == 0 {
			return err
		}
		var ops []client.Op
		for _, key := range keys {
			for records.record != nil && bytes.Compare(records.record.Key, key) < 0 {
				r.progress(records.pop())
			}
			if !records.isAt(key) || r.hasExpired(records.record) {
				ops = append(ops, client.DeleteOp(key))
			}
		}
		if records.err != nil {
			return records.err
		}
		for batch := range slices.Chunk(ops, batchRecords) {
			if err := r.delete(ctx, s.sink, batch); err != nil {
				return err
			}
		}
		within.after = keys[len(keys)-1]
	}
}

// scanKeys returns the cluster's first keys in a range, at most sweepKeys of them. It retries after failures.
func (r *restoration) scanKeys(ctx context.Context, within keyRange) (keys [][]byte, err error) {
	// The scan has no end, because the successor of a longest key is too long for one.
	scan := client.Range{Limit: sweepKeys, KeysOnly: true, Loose: true}
	if within.after != nil {
		scan.Start = append(bytes.Clone(within.after), 0)
	}
	err = r.retry(ctx, func(ctx context.Context) error {
		keys = nil
		for record, err := range r.to.Scan(ctx, scan) {
			if err != nil || within.endsBefore(record.Key) {
				return err
			}
			keys = append(keys, record.Key)
		}
		return nil
	})
	return keys, err
}
