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

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// Source is the part of a client with which Create reads keys.
type Source interface {
	Scan(ctx context.Context, r client.Range) iter.Seq2[client.Record, error]
	Dump(ctx context.Context, key []byte, from client.Source) iter.Seq2[client.Piece, error]
}

// Options configure a full backup.
type Options struct {
	// Cluster is the ID of the cluster that is backed up, and Shards is its number of shards. The manifest records
	// both.
	Cluster string
	Shards  int
	// Rate limits the bytes of keys and values that are read per second. Zero means no limit.
	Rate uint64
	// Clients, if set, makes a backup without a Rate slow down while it delays the cluster's clients.
	Clients bulk.OpenClients
	// Patience is how long a scan is retried without progress. The default is one minute.
	Patience time.Duration
	// PartBytes is the size at which the backup closes a data file and begins the next. The default is
	// Location.PartBytes.
	PartBytes int64
	// Attachments are the metadata files to store with the backup. Create adds its own files to this map.
	Attachments Attachments
	// Cut says whether the backup is read from a cut.
	Cut CutOptions
	// StringsOnly leaves out the collections.
	StringsOnly bool
	// Excluded names the namespaces whose keys are left out.
	Excluded Excluded
	// Recipients are the public keys for which the backup is encrypted. Without recipients, the backup is not
	// encrypted.
	Recipients Recipients
	// Lacks, if set, is called once the keys are written. The backup records its result, and the half-loaded collections
	// that it has left out.
	Lacks func(context.Context) []Lack
	// Warn, if set, receives warnings for the user. For example, it is called when the backup has to wait for the
	// cluster, or skips a half-imported collection.
	Warn func(message string)

	// warnAfter is how long the scan may make no progress before the user is warned. It is 5 s, except in tests.
	warnAfter time.Duration
}

func (o Options) withDefaults() Options {
	if o.Patience <= 0 {
		o.Patience = time.Minute
	}
	if o.Attachments == nil {
		o.Attachments = Attachments{}
	}
	if o.Warn == nil {
		o.Warn = func(string) {}
	}
	o.warnAfter = cmp.Or(o.warnAfter, 5*time.Second)
	o.Cut.renewEvery = cmp.Or(o.Cut.renewEvery, renewCutEvery)
	return o
}

// Create writes a full backup to a location that holds no backup yet. On an error, it removes the files that it has
// written.
//
// With a cut, the backup shows all keys at one moment. If the stores lose the cut, the backup starts over.
//
// Without a cut, each key is read at some moment between Manifest.Started and Manifest.Ended. A key that exists
// throughout this period appears exactly once. All elements of one collection are still from the same moment.
func Create(ctx context.Context, from Source, to Location, o Options, done *bulk.Progress) (Manifest, error) {
	return createWith(ctx, to, o, done, func(c *creation) error {
		if o.Rate > 0 {
			return c.scanCut(ctx, from)
		}
		pace := bulk.NewPacer(1) // The scan is the only call.
		defer pace.YieldTo(ctx, o.Clients, func(t bulk.Traffic) float64 { return t.Writes })()
		c.rateLimiter.pace, c.rateLimiter.rested = pace, time.Now()
		return c.scanCut(ctx, from)
	})
}

// createWith writes a backup. The callback supplies the records by calling creation.writeRecord.
func createWith(ctx context.Context, to Location, o Options, done *bulk.Progress, fill func(*creation) error) (Manifest, error) {
	ctx = beginWork(ctx)
	c := &creation{to: to, options: o.withDefaults(), rateLimiter: newRateLimiter(o.Rate), done: done}
	c.uploads = newUploads(c.unknown.watch(ctx), uploadBytes)
	err := c.run(ctx, fill)
	c.uploads.stop()
	if err == nil {
		return c.manifest, nil
	}
	left := c.cleanUp(ctx)
	if ctx.Err() != nil {
		err = interrupted{cause: ctx.Err(), removed: left == nil}
	}
	return Manifest{}, errors.Join(err, left)
}

// interrupted is the error of a cancelled backup. It replaces the various errors that the cancellation causes in
// running calls.
type interrupted struct {
	cause error
	// removed says that all files of the backup were removed.
	removed bool
}

func (i interrupted) Error() string {
	if i.removed {
		return "interrupted; its files were removed"
	}
	return "interrupted"
}

func (i interrupted) Unwrap() error { return i.cause }

// creation is a full backup that is being written. One goroutine owns it, and runs these methods in order:
//
//   - "claim" makes this backup the only writer of the location.
//   - "writeParts" scans the cluster and writes the data files. If the stores lose the cut that it reads, this
//     step starts over with a new one.
//   - "complete" writes the metadata, such as settings and users, then the checksums, and the manifest last. It
//     checks that the location has all files.
//
// A backup that has a manifest must be complete. So all other files are durable before it is written, and the cleanup
// after a failure removes the manifest first.
//
// An incremental backup uses this type too, but only to write its data files.
type creation struct {
	to          Location
	options     Options
	rateLimiter *rateLimiter
	uploads     *uploads
	done        *bulk.Progress
	// The slice "written" lists the files that this backup has written or tried to write, in order. The first is the
	// .claim file, which reserves the location for this backup.
	written []string
	// claimed is the name of that file once the location is reserved. It stays empty in an incremental backup.
	claimed string
	// unknown covers all files but the claim, whose name is never used again.
	unknown unknownOutcomes
	attempt
}

// attempt holds the progress of a full backup. It is reset when the backup starts over with a new cut.
type attempt struct {
	manifest Manifest
	// part is the data file that is being written, or nil if none is open.
	part  *part
	order orderChecker
	// leftOut counts the collections that are left out because of Options.StringsOnly.
	leftOut int64
	// halfLoaded counts those that are left out because their load is unfinished.
	halfLoaded int64
	// advanced is when the backup last finished with a key. It is used to warn of a stalled scan.
	advanced time.Time
}

func (c *creation) run(ctx context.Context, fill func(*creation) error) error {
	if err := c.claim(ctx); err != nil {
		return err
	}
	for restarts := 0; ; restarts++ {
		err := c.writeParts(fill)
		if err == nil {
			return c.complete(c.unknown.watch(ctx))
		}
		if ctx.Err() != nil || !errors.Is(err, client.ErrCutLost) {
			return err
		}
		var again bool
		if c.options.Cut, again = c.options.Cut.afterLoss(restarts, err); !again {
			return err
		}
		// A cancelled upload could still arrive, and replace a file of the next attempt. So the uploads must finish.
		if err := c.uploads.wait(); err != nil {
			return err
		}
		if c.unknown.seen.Load() {
			return fmt.Errorf("%w; the backup cannot start over here, because %w", err, errUnknownOutcome)
		}
		// The next attempt overwrites the data files. Removing them now would not be safe: a request to S3 with an unknown
		// outcome could take effect later, and delete the new file of that name.
		c.abandonPart()
		c.done.Records.Store(0)
		c.done.Bytes.Store(0)
		c.done.Restarts.Add(1)
	}
}

func (c *creation) writeParts(fill func(*creation) error) error {
	began := time.Now()
	c.attempt = attempt{advanced: began, manifest: Manifest{
		Cluster: c.options.Cluster, Shards: c.options.Shards, Started: began.UTC(), Files: []File{}, EncryptedFor: c.options.Recipients.fingerprint(),
		Excluded: c.options.Excluded,
	}}
	if err := fill(c); err != nil {
		return err
	}
	if err := c.order.end(); err != nil {
		return err
	}
	if err := c.finishParts(); err != nil {
		return err
	}
	// Compute the end time from the elapsed monotonic time. With time.Now, a clock that is set back could put Ended
	// before Started.
	c.manifest.Ended = began.Add(time.Since(began)).UTC()
	return nil
}

func recordOfString(record client.Record) *kvpb.Record {
	r := &kvpb.Record{Key: record.Key, Value: record.Value, Version: record.Version}
	if !record.Expiry.IsZero() {
		r.ExpiryMs = uint64(record.Expiry.UnixMilli())
	}
	return r
}

// writeRecord appends a record to the backup's current data file. It opens a file if none is open, and closes the
// file when it is full.
func (c *creation) writeRecord(ctx context.Context, r *kvpb.Record) error {
	if err := c.order.accept(r); err != nil {
		return err
	}
	keys := keysIn(r)
	if r.ExpiryMs != 0 {
		c.manifest.Expiring += keys
	}
	if isPiece(r) {
		c.manifest.Collections += keys
		c.manifest.HasBitmaps = c.manifest.HasBitmaps || isBitmap(r)
	}
	if err := c.rateLimiter.wait(ctx, sizeOf(r)); err != nil {
		return err
	}
	partBytes := cmp.Or(c.options.PartBytes, c.to.PartBytes(len(c.manifest.Files)))
	if c.part == nil {
		if len(c.manifest.Files) == maxParts {
			return fmt.Errorf("a restore could not read more than %d data files: back up into a directory, or use --exclude-namespace", maxParts)
		}
		name := partName(len(c.manifest.Files))
		file, err := c.createPart(ctx, name)
		if err != nil {
			return err
		}
		if !slices.Contains(c.written, name) {
			c.written = append(c.written, name)
		}
		if c.part, err = newPart(file, name, c.options.Recipients, partBytes); err != nil {
			return err
		}
	}
	if err := c.part.add(r); err != nil {
		return err
	}
	c.done.Records.Add(keys)
	c.done.Bytes.Add(sizeOf(r))
	if c.part.entry.Stored < partBytes {
		return nil
	}
	return c.closePart()
}

// finishParts makes all data files durable.
func (c *creation) finishParts() error {
	if err := c.closePart(); err != nil {
		return err
	}
	return c.uploads.wait()
}

// closePart begins to upload the open data file, if there is one, and adds it to the manifest.
func (c *creation) closePart() error {
	if c.part == nil {
		return nil
	}
	entry, err := c.part.finish(c.uploads)
	c.part = nil
	c.manifest.Files = append(c.manifest.Files, entry)
	c.manifest.Keys += entry.Keys
	c.manifest.Bytes += entry.Bytes
	c.manifest.Stored += entry.Stored
	return err
}

func (c *creation) abandonPart() {
	if c.part != nil {
		c.part.abandon()
		c.part = nil
	}
}

// complete writes the metadata files, then the checksums, and finally the manifest.
func (c *creation) complete(ctx context.Context) error {
	if err := c.recordLacks(ctx); err != nil {
		return err
	}
	if err := c.mustHaveClaim(ctx); err != nil {
		return err
	}
	if parts := len(c.manifest.Files); c.removeFiles(ctx, 1+parts) != nil { // An earlier attempt may have written more.
		c.options.Warn(fmt.Sprintf("the files from %s on are of an earlier attempt and could not be removed: the backup does not need them",
			pathOf(c.to, partName(parts))))
	}
	if c.leftOut > 0 {
		c.options.Attachments[StringsAttachment] = fmt.Appendf(nil, `{"collections_left_out":%d}`, c.leftOut)
		c.options.Warn("the backup holds only strings, and lacks " + plural.Of(c.leftOut, "collection"))
	}
	attached, err := c.options.Attachments.mapSecrets(c.options.Recipients.encrypt)
	if err != nil {
		return err
	}
	c.manifest.Format = c.manifest.lowestFormat()
	manifest, err := json.MarshalIndent(c.manifest, "", "  ")
	if err != nil {
		return err
	}
	manifest = append(manifest, '\n')
	if len(manifest) > maxManifestBytes { // maxParts bounds only the list of files
		return fmt.Errorf("a restore could not read a manifest of %d bytes: back up fewer namespaces at a time", len(manifest))
	}
	c.manifest.sum = sumOf(manifest)
	return c.writeMetadata(ctx, attached, manifest)
}

// writeMetadata looks at the location twice. The first look keeps a damaged backup from getting a manifest, and the
// second keeps it from reporting success.
func (c *creation) writeMetadata(ctx context.Context, attached Attachments, manifest []byte) error {
	files := slices.Clone(c.manifest.Files)
	write := func(name string, data []byte) error {
		files = append(files, File{Name: name, Stored: int64(len(data))})
		return c.writeFile(ctx, name, data)
	}
	for _, name := range attached.Names() {
		if err := write(attachmentName(name), attached[name]); err != nil {
			return err
		}
	}
	if err := write(sumsName, c.manifest.sums(attached)); err != nil {
		return err
	}
	if err := c.mustBeWhole(ctx, files); err != nil {
		return err
	}
	if err := write(manifestName, manifest); err != nil {
		return err
	}
	return c.mustBeWhole(ctx, files)
}

func (c *creation) writeFile(ctx context.Context, name string, data []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	c.written = append(c.written, name) // Record the name first, because even a failed write may create the file.
	return c.to.WriteFile(ctx, name, data)
}

// removeTimeout limits the removal of each file of a failed backup. That cleanup needs its own timeout, because it
// runs even after Ctrl-C.
const removeTimeout = 10 * time.Second

// removeFiles removes this backup's files, the newest first, and stops at the first error. The argument "keep" is how
// many of the oldest files stay.
//
// The order matters. The manifest goes first, so a partly removed backup never looks complete. The .claim file goes
// last, because it keeps other backups out of the location.
func (c *creation) removeFiles(ctx context.Context, keep int) error {
	c.abandonPart()
	for last := len(c.written) - 1; last >= keep; last-- {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
		err := c.to.Remove(ctx, c.written[last])
		cancel()
		if err != nil {
			return fmt.Errorf("files of this backup may remain in %s: %w", c.to, err)
		}
		c.written = c.written[:last]
	}
	return nil
}
