package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/miruvor/miruvor/internal/durable"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// Source is what Create asks of a client.
type Source interface {
	Scan(ctx context.Context, r client.Range) iter.Seq2[client.Record, error]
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
	// PartBytes closes a part. Default 256 MiB.
	PartBytes int64

	// space is diskSpace, except in tests.
	space func(dir string) (free, total uint64)
}

func (o Options) withDefaults() Options {
	if o.Patience <= 0 {
		o.Patience = time.Minute
	}
	if o.PartBytes <= 0 {
		o.PartBytes = 256 << 20
	}
	if o.space == nil {
		o.space = diskSpace
	}
	return o
}

// Create writes every key to a directory that holds no backup. It removes its files on an
// error.
//
// A backup is not a point-in-time snapshot, because each page of the scan is read at a
// different time. Every record was current at some time between Started and Ended, and a key
// that existed throughout appears exactly once.
func Create(ctx context.Context, from Source, dir string, o Options, done *bulk.Progress) (m Manifest, err error) {
	o = o.withDefaults()
	made, err := prepare(dir)
	if err != nil {
		return Manifest{}, explainFull(dir, err)
	}
	began := time.Now()
	c := &creation{dir: dir, options: o, rateLimiter: newRateLimiter(o.Rate), done: done, manifest: Manifest{
		Format: Format, Cluster: o.Cluster, Shards: o.Shards, Started: began.UTC(), Files: []File{},
	}}
	defer func() {
		if err != nil {
			c.undo(made)
			err = explainFull(dir, err)
		}
	}()
	if err := c.scan(ctx, from); err != nil {
		return Manifest{}, err
	}
	if err := c.closePart(); err != nil {
		return Manifest{}, err
	}
	c.manifest.Ended = began.Add(time.Since(began)).UTC() // though the clock may have been set
	if err := ctx.Err(); err != nil {
		return Manifest{}, err
	}
	if err := c.manifest.write(dir); err != nil {
		return Manifest{}, err
	}
	return c.manifest, durable.SyncParents(dir)
}

// creation is a backup that is being written.
type creation struct {
	dir         string
	options     Options
	rateLimiter *rateLimiter
	done        *bulk.Progress
	manifest    Manifest
	part        *part // nil between parts
	parts       int
	// checkAt is the count of bytes read at which the free space is checked next.
	checkAt int64
}

// scan resumes after the last key on retryable errors, such as a leader change.
func (c *creation) scan(ctx context.Context, from Source) error {
	var r client.Range
	pauses := backoff.NewExponentialBackOff()
	pauses.InitialInterval, pauses.MaxInterval = 20*time.Millisecond, 2*time.Second
	since := time.Now()
	for {
		before := c.done.Records.Load()
		err := c.stretch(ctx, from, &r)
		if err == nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if c.done.Records.Load() > before {
			since = time.Now()
			pauses.Reset()
		}
		if isFull(err) {
			return err
		}
		if !bulk.Retryable(err) || time.Since(since) > c.options.Patience {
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
	for record, err := range from.Scan(ctx, *r) {
		if err != nil {
			return err
		}
		if err := c.take(ctx, record); err != nil {
			return err
		}
		r.Start = append(bytes.Clone(record.Key), 0)
	}
	return nil
}

func (c *creation) take(ctx context.Context, record client.Record) error {
	r := &kvpb.Record{Key: record.Key, Value: record.Value, Version: record.Version}
	if !record.Expiry.IsZero() {
		r.ExpiryMs = uint64(record.Expiry.UnixMilli())
		c.manifest.Expiring++
	}
	if err := c.rateLimiter.wait(ctx, sizeOf(r)); err != nil {
		return err
	}
	if err := c.checkSpace(); err != nil {
		return err
	}
	if c.part == nil {
		p, err := newPart(c.dir, partName(c.parts))
		if err != nil {
			return err
		}
		c.part = p
		c.parts++
	}
	if err := c.part.add(r); err != nil {
		return err
	}
	c.done.Records.Add(1)
	c.done.Bytes.Add(sizeOf(r))
	if c.part.about.Stored < c.options.PartBytes {
		return nil
	}
	return c.closePart()
}

func (c *creation) closePart() error {
	if c.part == nil {
		return nil
	}
	about, err := c.part.finish()
	c.part = nil
	c.manifest.Files = append(c.manifest.Files, about)
	c.manifest.Keys += about.Keys
	c.manifest.Bytes += about.Bytes
	c.manifest.Stored += about.Stored
	return err
}

// undo removes only this backup's files. The manifest goes first, so that a partial removal
// does not look like a backup.
func (c *creation) undo(made bool) {
	if c.part != nil {
		c.part.abandon()
	}
	for _, name := range []string{manifestName, manifestName + ".tmp"} {
		_ = os.Remove(filepath.Join(c.dir, name))
	}
	for i := range c.parts {
		_ = os.Remove(filepath.Join(c.dir, partName(i)))
	}
	if made {
		_ = os.Remove(c.dir)
	}
}
