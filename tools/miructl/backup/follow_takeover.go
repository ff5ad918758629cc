package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// The code in this file makes a second backup process wait as a spare while the first is working. Otherwise the two
// would constantly take over from each other. The wait is not needed for safety, because each process writes to its
// own directory and the older one stops (B11).

// takeOver waits for any other backup process to stop, reserves a new directory, and finds the incremental backup to
// continue from.
func (p *backupProcess) takeOver(ctx context.Context) error {
	if p.mayHavePredecessor {
		if err := p.awaitPredecessor(ctx); err != nil {
			return err
		}
		// Test that this process can take a cut. Taking over stops any other backup process, so a process that
		// cannot make backups must fail before that.
		cut, err := p.from.CreateHeldCut(ctx)
		if err != nil {
			return fmt.Errorf("make a cut: %w", err)
		}
		releaseCut(ctx, p.from, cut.Token)
		p.mayHavePredecessor = false
	} else if _, err := p.newestChain(ctx); err != nil {
		return err // The location has become that of another backup, which a claim would disturb.
	}
	epoch, err := claimEpoch(ctx, p.to)
	if err != nil {
		return err
	}
	c, err := p.newestChain(ctx)
	if err != nil {
		_ = p.to.Remove(ctx, epoch+claimSuffix) // An epoch without files does no harm if it stays.
		return err
	}
	if err := p.applyKeep(ctx, c == nil); err != nil {
		return err
	}
	if c == nil && p.head != nil {
		p.maintenance.stop()
		p.maintenance.noteDamage(fmt.Errorf("%s: %w: all its files are missing", p.to, ErrDamaged))
	}
	// If another process has written backups meanwhile, forget the cached settings and users. That process may have
	// saved newer ones.
	if c != nil && p.head != nil && c.Last.link.Epoch != p.head.link.Epoch {
		p.known = nil
	}
	p.epoch, p.attached, p.head = epoch, Attachments{}, nil
	if c == nil {
		return nil
	}
	p.head, p.clock.headAt = c.Last, p.clock.uptime()
	p.maintenance.adopt(c)
	p.options.Log(fmt.Sprintf("going on from delta %d of %s", c.Last.Number, c.Last.Time.Format(TimeFormat)))
	for _, err := range c.Damage {
		p.options.Warn(err.Error())
	}
	return nil
}

// newestChain returns the location's newest chain, or nil if there is none. It fails if this backup process must not
// continue the chain. For example, the chain may be the backup of another cluster.
func (p *backupProcess) newestChain(ctx context.Context) (*Chain, error) {
	chains, err := ReadChains(ctx, p.to, nil)
	if err != nil {
		return nil, err
	}
	if len(chains) == 0 {
		return nil, p.mustFindNoSingleBackup(ctx)
	}
	switch c := chains[len(chains)-1]; {
	case c.Last.Cluster != p.options.Cluster:
		return nil, fmt.Errorf("%s holds the backup of cluster %.40q, and this is cluster %s: choose another location", p.to, c.Last.Cluster, p.options.Cluster)
	case c.Last.EncryptedFor != "" && len(p.options.Recipients) == 0:
		return nil, fmt.Errorf("%s holds an encrypted backup: add --recipient, or choose another location", p.to)
	case c.savesUsers() && !p.options.Users:
		return nil, fmt.Errorf("%s holds a backup with users, which would become outdated: leave out --users=false, or choose another location", p.to)
	default:
		return c, nil
	}
}

// mustFindNoSingleBackup keeps a continuous backup from beginning beside a single one. One that is there already goes
// on, because the two share no file.
func (p *backupProcess) mustFindNoSingleBackup(ctx context.Context) error {
	single, err := p.to.List(ctx, ownFile.MatchString)
	if err == nil && len(single) > 0 {
		return fmt.Errorf("%s holds the files of a single backup: choose another location", p.to)
	}
	return err
}

// applyKeep extends the retention of the location as the process was asked to. A location that has lost all its
// files gets back the retention that it had.
func (p *backupProcess) applyKeep(ctx context.Context, isEmpty bool) error {
	if p.hasAppliedKeep && !isEmpty {
		return nil
	}
	requested := cmp.Or(p.maintenance.keep, p.options.Keep)
	keep, err := extendRetention(ctx, p.to, requested)
	switch {
	case err != nil:
		return fmt.Errorf("record the retention: %w", err)
	case keep == 0:
		p.options.Warn(errNoRetention.Error())
	case requested != 0 && requested < keep:
		p.options.Warn(fmt.Sprintf("the retention stays %s, although --keep is %s: only miructl backup retention shortens it", SpanText(keep), SpanText(requested)))
	default:
		p.options.Log("the retention is " + SpanText(keep))
	}
	p.hasAppliedKeep, p.maintenance.keep = true, keep
	return nil
}

// awaitPredecessor waits until the previous backup process seems to have stopped. That process counts as stopped once
// its next incremental backup is overdue by a safety margin.
func (p *backupProcess) awaitPredecessor(ctx context.Context) error {
	c, err := p.newestChain(ctx)
	if c == nil && err == nil && p.extraWait > 0 { // The process that has taken over has not yet written its first delta.
		p.idle(ctx, p.extraWait)
		c, err = p.newestChain(ctx)
	}
	if c == nil {
		return err
	}
	if err := p.applyKeep(ctx, false); err != nil {
		return err
	}
	interval := c.Last.Interval()
	patience := interval + min(interval, time.Minute) + time.Second + p.extraWait
	wait := min(patience, time.Until(c.Last.Time.Add(patience)))
	// Normally the wait before a takeover is counted from the last backup's timestamp, so a wrong clock can shorten
	// it. If this process has already lost the location to another one (extraWait > 0), play safe and wait the full
	// time from now.
	if p.extraWait > 0 {
		wait = patience
	}
	if wait > 0 {
		p.options.Log(fmt.Sprintf("delta %d is recent, so another follower may be at work: taking over when it has stopped", c.Last.Number))
	}
	tail := &Tail{At: p.to, After: c.Last.link, Final: true, chain: c}
	for ; ; wait = patience {
		p.idle(ctx, wait)
		newer, err := tail.skipAll(ctx)
		if errors.Is(err, ErrChainEnded) || errors.Is(err, ErrDamaged) {
			return p.awaitPredecessor(ctx)
		}
		if newer == nil {
			return err
		}
	}
}

// becomeSpare stops writing after another backup process has taken over. Each call doubles p.extraWait, which delays
// this process's next takeover. Otherwise two slow processes could each conclude that the other has stopped, and take
// over from each other for ever.
func (p *backupProcess) becomeSpare() {
	p.options.Log(errSuperseded.Error())
	p.maintenance.stop()
	p.epoch, p.mayHavePredecessor = "", true
	p.extraWait = min(maxExtraWait, 2*p.extraWait+p.options.Every)
}
