package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// Source is what Create asks of a client.
type Source interface {
	Scan(ctx context.Context, r client.Range) iter.Seq2[client.Record, error]
	Dump(ctx context.Context, key []byte, from client.Source) iter.Seq2[client.Piece, error]
}

// Options bound a backup.
type Options struct {
	// Cluster and Shards are recorded in the manifest.
	Cluster string
	Shards  int
	// Rate bounds the bytes of keys and values per second. 0 means none.
	Rate uint64
	// Patience is how long to retry without progress. Default 1 min.
	Patience time.Duration
	// PartBytes closes a part. The location has the default.
	PartBytes int64
	// Attachments are stored beside the keys. Create adds that of its cut to this map.
	Attachments Attachments
	Cut         CutOptions
	// Warn is told of each key that is left out.
	Warn func(message string)
}

func (o Options) withDefaults(to Location) Options {
	if o.Patience <= 0 {
		o.Patience = time.Minute
	}
	if o.PartBytes <= 0 {
		o.PartBytes = to.PartBytes()
	}
	if o.Attachments == nil {
		o.Attachments = Attachments{}
	}
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	o.Cut.renewEvery = cmp.Or(o.Cut.renewEvery, 30*time.Second)
	return o
}

// Create writes every key to a location that holds no backup. It removes its files on an
// error.
//
// With a cut, the backup holds the keys of one moment, and starts over if the cut is lost. Without
// one, each page of the scan is read at a different time: every record was current at some time
// between Started and Ended, and a key that existed throughout appears exactly once. A collection is
// always of one moment.
func Create(ctx context.Context, from Source, to Location, o Options, done *bulk.Progress) (Manifest, error) {
	o = o.withDefaults(to)
	for restarts := 0; ; restarts++ {
		c := &creation{to: to, options: o, rateLimiter: newRateLimiter(o.Rate), done: done, manifest: Manifest{
			Format: formatOfStrings, Cluster: o.Cluster, Shards: o.Shards, Files: []File{},
		}}
		err := c.run(ctx, from)
		if err == nil {
			return c.manifest, nil
		}
		if left := c.undo(ctx); left != nil || ctx.Err() != nil || !errors.Is(err, client.ErrCutLost) {
			return Manifest{}, errors.Join(err, left)
		}
		var again bool
		if o.Cut, again = o.Cut.afterLoss(restarts, err); !again {
			return Manifest{}, err
		}
		done.Records.Store(0)
		done.Bytes.Store(0)
		done.Retries.Add(1)
	}
}

// creation is a backup that is being written. It claims the location, and then writes the parts,
// the attachments, their checksums and the manifest. Each file is durable before the next begins,
// so a backup that has a manifest has everything.
type creation struct {
	to          Location
	options     Options
	rateLimiter *rateLimiter
	done        *bulk.Progress
	manifest    Manifest
	part        *part // nil between parts
	order       sequence
	// written lists the files that may exist, in the order of their creation.
	written []string
}

func (c *creation) run(ctx context.Context, from Source) error {
	if err := c.claim(ctx); err != nil {
		return err
	}
	began := time.Now()
	c.manifest.Started = began.UTC()
	if err := c.scanCut(ctx, from); err != nil {
		return err
	}
	if err := c.order.end(); err != nil {
		return err
	}
	if err := c.closePart(ctx); err != nil {
		return err
	}
	c.manifest.Ended = began.Add(time.Since(began)).UTC() // though the clock may have been set
	return c.complete(ctx)
}

// scan resumes after the last key on retryable errors, such as a leader change.
func (c *creation) scan(ctx context.Context, from Source, r client.Range) error {
	pauses := backoff.NewExponentialBackOff()
	pauses.InitialInterval, pauses.MaxInterval = 20*time.Millisecond, 2*time.Second
	since := time.Now()
	r.WithPieces = true
	for {
		before := c.done.Bytes.Load()
		err := c.stretch(ctx, from, &r)
		if err == nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if c.done.Bytes.Load() > before {
			since = time.Now()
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
		c.done.Retries.Add(1)
		select {
		case <-time.After(pauses.NextBackOff()):
		case <-ctx.Done():
		}
	}
}

func (c *creation) stretch(ctx context.Context, from Source, r *client.Range) error {
	var w window
	for record, err := range from.Scan(ctx, *r) {
		if err != nil {
			return cmp.Or(c.writeWindow(ctx, from, &w, r), err)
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

func recordOfString(record client.Record) *kvpb.Record {
	r := &kvpb.Record{Key: record.Key, Value: record.Value, Version: record.Version}
	if !record.Expiry.IsZero() {
		r.ExpiryMs = uint64(record.Expiry.UnixMilli())
	}
	return r
}

// take writes a string, or a piece of a collection.
func (c *creation) take(ctx context.Context, r *kvpb.Record) error {
	if err := c.order.accept(r); err != nil {
		return err
	}
	keys := keysIn(r)
	if r.ExpiryMs != 0 {
		c.manifest.Expiring += keys
	}
	if isPiece(r) {
		c.manifest.Format = formatWithCollections
		c.manifest.Collections += keys
	}
	if err := c.rateLimiter.wait(ctx, sizeOf(r)); err != nil {
		return err
	}
	if c.part == nil {
		name := partName(len(c.manifest.Files))
		file, err := c.to.Create(name)
		if err != nil {
			return err
		}
		c.written = append(c.written, name)
		if c.part, err = newPart(file, name); err != nil {
			return err
		}
	}
	if err := c.part.add(r); err != nil {
		return err
	}
	c.done.Records.Add(keys)
	c.done.Bytes.Add(sizeOf(r))
	if c.part.about.Stored < c.options.PartBytes {
		return nil
	}
	return c.closePart(ctx)
}

func (c *creation) closePart(ctx context.Context) error {
	if c.part == nil {
		return nil
	}
	about, err := c.part.finish(ctx)
	c.part = nil
	c.manifest.Files = append(c.manifest.Files, about)
	c.manifest.Keys += about.Keys
	c.manifest.Bytes += about.Bytes
	c.manifest.Stored += about.Stored
	return err
}

// complete writes the files that follow the parts.
func (c *creation) complete(ctx context.Context) error {
	manifest, err := json.MarshalIndent(c.manifest, "", "  ")
	if err != nil {
		return err
	}
	manifest = append(manifest, '\n')
	c.manifest.sum = sumOf(manifest)
	for _, name := range c.options.Attachments.Names() {
		if err := c.writeFile(ctx, attachmentName(name), c.options.Attachments[name]); err != nil {
			return err
		}
	}
	if err := c.writeFile(ctx, sumsName, c.manifest.sums(c.options.Attachments)); err != nil {
		return err
	}
	return c.writeFile(ctx, manifestName, manifest)
}

func (c *creation) writeFile(ctx context.Context, name string, data []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	c.written = append(c.written, name) // a write that fails may have had its effect
	return c.to.WriteFile(ctx, name, data)
}

// undoTimeout bounds the removal of one file, which also runs after Ctrl-C.
const undoTimeout = 10 * time.Second

// undo removes only this backup's files, the newest first, and stops at an error. So what remains
// is either whole or has no manifest, and is still claimed.
func (c *creation) undo(ctx context.Context) error {
	if c.part != nil {
		c.part.abandon()
	}
	for _, name := range slices.Backward(c.written) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
		err := c.to.Remove(ctx, name)
		cancel()
		if err != nil {
			return fmt.Errorf("files of this backup may remain in %s: %w", c.to, err)
		}
	}
	return nil
}
