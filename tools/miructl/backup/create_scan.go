package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v7"
	"golang.org/x/time/rate"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// scanAll writes all keys to the backup, but skips the excluded namespaces without reading them. "cut" identifies the
// state to read. If it is nil, scanAll reads the live data.
func (c *creation) scanAll(ctx context.Context, from Source, cut []byte) error {
	for _, r := range c.options.Excluded.otherRanges() {
		if err := c.scan(ctx, from, client.Range{Start: r.Start, End: r.End, Cut: cut, Loose: cut == nil}); err != nil {
			return err
		}
	}
	return nil
}

// scan backs up the keys of one range. After a retryable error, such as a leader change, it resumes after the last
// key that it has written.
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
		// Retry only the cluster's errors. Any other error comes from writing the backup.
		if !errors.As(err, new(*client.Error)) {
			return err
		}
		stuck := time.Since(since) > c.options.Patience
		temporary := bulk.Retryable(err)
		// If reading the cut keeps failing, a store that holds part of it may be down. Report the cut as lost, so that
		// the backup can start over with a new cut that does not need this store.
		if stuck && r.Cut != nil && temporary {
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

// scanOnce scans the rest of a range until the range ends or an error occurs. It advances the start of the range as
// keys are written.
func (c *creation) scanOnce(ctx context.Context, from Source, r *client.Range) error {
	var w window
	records := from.Scan(ctx, *r)
	r.Start = bytes.Clone(r.Start) // advance overwrites it
	for record, err := range records {
		if err != nil {
			return cmp.Or(c.writeWindow(ctx, from, &w, r), err)
		}
		if c.options.StringsOnly && record.Type != client.TypeString {
			// Leave the collection out, and make a retried scan resume after it. All earlier records are already in
			// the backup, because with StringsOnly the buffer w stays empty.
			c.leaveOut(record.Key, r)
			continue
		}
		if record.Type == client.TypeString && len(w.records) == 0 {
			if err := c.writeRecord(ctx, recordOfString(record)); err != nil {
				return err
			}
			c.advance(record.Key, r)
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

// leaveOut counts a collection that is omitted because of Options.StringsOnly. It moves r.Start past the key, so that
// a retried scan does not count it again.
func (c *creation) leaveOut(key []byte, r *client.Range) {
	c.leftOut++
	c.done.Records.Add(1)
	c.done.Bytes.Add(int64(len(key)))
	c.advance(key, r)
}

// advance moves r.Start past a key that is completely processed, so that a retried scan resumes after that key.
func (c *creation) advance(key []byte, r *client.Range) {
	r.Start = append(append(r.Start[:0], key...), 0)
	c.advanced = time.Now()
}

// rateBurstBytes is the burst size of the limiter for a backup's read rate. It is small, so that the backup keeps to
// the rate even in its first second.
const rateBurstBytes = 64 << 10

// scanSpell is how long a backup reads before it rests for the clients' sake. Shorter rests would only let the router
// fill its buffers, and not relieve the stores.
const scanSpell = 100 * time.Millisecond

// rateLimiter holds a backup's reading to the user's limit and to its [bulk.Pacer]. Either may be nil.
type rateLimiter struct {
	limit *rate.Limiter
	pace  *bulk.Pacer
	// rested is when the last rest ended, and unpaced counts the bytes since the last look at the clock.
	rested  time.Time
	unpaced int64
}

func newRateLimiter(bytesPerSecond uint64) *rateLimiter {
	if bytesPerSecond == 0 {
		return &rateLimiter{}
	}
	return &rateLimiter{limit: rate.NewLimiter(rate.Limit(bytesPerSecond), rateBurstBytes)}
}

// wait blocks until n more bytes fit the rate.
func (p *rateLimiter) wait(ctx context.Context, n int64) error {
	p.unpaced += n
	if p.pace != nil && p.unpaced >= rateBurstBytes {
		p.unpaced = 0
		if worked := time.Since(p.rested); worked >= scanSpell {
			p.pace.Rest(ctx, worked)
			p.rested = time.Now()
		}
	}
	for ; p.limit != nil && n > 0; n -= rateBurstBytes {
		if err := p.limit.WaitN(ctx, int(min(n, rateBurstBytes))); err != nil {
			return err
		}
	}
	return nil
}
