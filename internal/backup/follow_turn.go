package backup

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Terms keep two followers from damaging a chain (B11). Waiting only keeps them from taking it from each
// other all the time, so that a second follower is a spare.

// takeOver claims a term, and finds the delta to go on from.
func (f *follower) takeOver(ctx context.Context) error {
	if f.mayWait {
		if err := f.awaitTurn(ctx); err != nil {
			return err
		}
		// A follower that cannot make a cut must not stop one that can.
		cut, err := f.from.CreateHeldCut(ctx)
		if err != nil {
			return fmt.Errorf("make a cut: %w", err)
		}
		releaseCut(ctx, f.from, cut.Token)
		f.mayWait = false
	}
	term, err := claimTerm(ctx, f.to)
	if err != nil {
		return err
	}
	c, err := f.newestChain(ctx)
	if err != nil {
		return err
	}
	if c == nil && f.head != nil {
		f.upkeep.noteDamage(fmt.Errorf("%s: %w: all its files are missing", f.to, ErrDamaged))
	}
	if c != nil && f.head != nil && c.Last.link.Term != f.head.link.Term { // another follower may have stored newer ones
		f.known = nil
	}
	f.term, f.attached, f.head = term, Attachments{}, nil
	if c == nil {
		return nil
	}
	f.head = c.Last
	f.upkeep.adopt(c)
	f.options.Log(fmt.Sprintf("going on from delta %d of %s", c.Last.Number, c.Last.Time.Format(TimeFormat)))
	for _, err := range c.Damage {
		f.options.Warn(err.Error())
	}
	return nil
}

// newestChain returns nil for a location without one. It refuses a location that is not this follower's to write.
func (f *follower) newestChain(ctx context.Context) (*Chain, error) {
	single, err := f.to.List(ctx, ownFile.MatchString)
	if err != nil {
		return nil, err
	}
	if len(single) > 0 {
		return nil, fmt.Errorf("%s holds the files of a single backup: choose another location", f.to)
	}
	chains, err := ReadChains(ctx, f.to, nil)
	if len(chains) == 0 {
		return nil, err
	}
	switch c := chains[len(chains)-1]; {
	case c.Last.Cluster != f.options.Cluster:
		return nil, fmt.Errorf("%s holds the backup of cluster %.40q, and this is cluster %s: choose another location", f.to, c.Last.Cluster, f.options.Cluster)
	case c.Last.EncryptedFor != "" && len(f.options.Recipients) == 0:
		return nil, fmt.Errorf("%s holds an encrypted backup: add --recipient, or choose another location", f.to)
	case c.savesUsers() && !f.options.Users:
		return nil, fmt.Errorf("%s holds a backup with users, which would become outdated: add --users, or choose another location", f.to)
	default:
		return c, nil
	}
}

// awaitTurn returns when no delta has appeared for longer than the interval of their follower.
func (f *follower) awaitTurn(ctx context.Context) error {
	c, err := f.newestChain(ctx)
	if c == nil {
		return err
	}
	interval := c.Last.Interval()
	patience := interval + min(interval, time.Minute) + time.Second + f.yield
	wait := min(patience, time.Until(c.Last.Time.Add(patience)))
	if f.yield > 0 { // this machine's clock may be why it took over
		wait = patience
	}
	if wait > 0 {
		f.options.Log(fmt.Sprintf("delta %d is recent, so another follower may be at work: taking over when it has stopped", c.Last.Number))
	}
	tail := &Tail{At: f.to, After: c.Last.link, Final: true, chain: c}
	for ; ; wait = patience {
		sleep(ctx, wait)
		newer, err := tail.skipAll(ctx)
		if errors.Is(err, ErrChainEnded) || errors.Is(err, ErrDamaged) {
			return f.awaitTurn(ctx)
		}
		if newer == nil {
			return err
		}
	}
}

// stepDown waits longer each time, or two followers with slow deltas would never complete one.
func (f *follower) stepDown() {
	f.options.Log(errSuperseded.Error())
	f.upkeep.stop()
	f.term, f.mayWait = "", true
	f.yield = min(maxYield, 2*f.yield+f.options.Every)
}
