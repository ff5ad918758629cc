package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v5"
	"golang.org/x/time/rate"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// scanAll writes all keys but those of the excluded namespaces, which it does not read. cut may be nil.
func (c *creation) scanAll(ctx context.Context, from Source, cut []byte) error {
	for _, r := range c.options.Excluded.otherRanges() {
		if err := c.scan(ctx, from, client.Range{Start: r.Start, End: r.End, Cut: cut}); err != nil {
			return err
		}
	}
	return nil
}

// scan resumes after the last key on retryable errors, such as a leader change.
func (c *creation) scan(ctx context.Context, from Source, r client.Range) error {
	pauses := backoff.NewExponentialBackOff()
	pauses.InitialInterval, pauses.MaxInterval = 20*time.Millisecond, 2*time.Second
	since, warned := time.Now(), false
	r.WithTypes, r.WithPieces = true, !c.options.StringsOnly
	for {
		before := c.done.Bytes.Load()
		err := c.scanOnce(ctx, from, &r)
		if err == nil || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if c.done.Bytes.Load() > before {
			since, warned = time.Now(), false
			pauses.Reset()
		}
		if !errors.As(err, new(*client.Error)) { // of the location
			return err
		}
		stuck := time.Since(since) > c.options.Patience
		// During an upgrade, the routers that can scan a cut may all be restarting.
		temporary := bulk.Retryable(err) || r.Cut != nil && hasReason(err, kvpb.Reason_REASON_UNIMPLEMENTED)
		if stuck && r.Cut != nil && temporary { // another cut does without a store that stays down
			return fmt.Errorf("%w: %w", client.ErrCutLost, err)
		}
		if stuck || !temporary {
			return fmt.Errorf("behind key %q: %w", r.Start, err)
		}
		if !warned && time.Since(c.advanced) >= c.options.warnAfter {
			c.warnOfWait(err, c.options.Patience-time.Since(since), r.Cut != nil)
			warned = true
		}
		c.done.Retries.Add(1)
		select {
		case <-time.After(pauses.NextBackOff()):
		case <-ctx.Done():
		}
	}
}

func (c *creation) warnOfWait(cause error, left time.Duration, hasCut bool) {
	otherwise := "fails"
	if hasCut {
		otherwise = "gives up its cut"
	}
	c.options.Warn(fmt.Sprintf("the backup waits for the cluster, and %s unless it can go on within %v: %v", otherwise, left.Round(time.Second), cause))
}

func (c *creation) scanOnce(ctx context.Context, from Source, r *client.Range) error {
	var w window
	for record, err := range from.Scan(ctx, *r) {
		if err != nil {
			return cmp.Or(c.writeWindow(ctx, from, &w, r), err)
		}
		if c.options.StringsOnly && record.Type != client.TypeString {
			c.leaveOut(record.Key, r) // the window is empty, as strings wait only behind a collection
			continue
		}
		if !w.add(record) {
			continue
		}
		if err := c.writeWindow(ctx, from, &w, r); err != nil {
			return err
		}
	}
	return c.writeWindow(ctx, from, &w, r)
}

func (c *creation) leaveOut(key []byte, r *client.Range) {
	c.leftOut++
	c.done.Records.Add(1)
	c.done.Bytes.Add(int64(len(key)))
	c.advance(key, r)
}

// advance moves the range behind a key that is done.
func (c *creation) advance(key []byte, r *client.Range) {
	r.Start = append(bytes.Clone(key), 0)
	c.advanced = time.Now()
}

// rateBurstBytes is how much may go at once: little, so that a rate holds from the
// first second on.
const rateBurstBytes = 64 << 10

// rateLimiter bounds bytes per second.
type rateLimiter struct{ limit *rate.Limiter } // nil: no bound

func newRateLimiter(bytesPerSecond uint64) *rateLimiter {
	if bytesPerSecond == 0 {
		return &rateLimiter{}
	}
	return &rateLimiter{rate.NewLimiter(rate.Limit(bytesPerSecond), rateBurstBytes)}
}

func (p *rateLimiter) wait(ctx context.Context, n int64) error {
	for ; p.limit != nil && n > 0; n -= rateBurstBytes {
		if err := p.limit.WaitN(ctx, int(min(n, rateBurstBytes))); err != nil {
			return err
		}
	}
	return nil
}
