package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/delta"
)

// A backup process writes deltaFormat, and readers accept every format from firstDeltaFormat on. The formats have one layout:
// 2 only says that namespaces may be excluded, and 3 that records may be bitmaps.
const (
	firstDeltaFormat = 1
	deltaFormat      = 3
)

// Delta is the manifest of one incremental backup, which holds the changes between two cuts.
//
// For each key that was written between the cuts, the delta's data files hold its state at the later cut, or its
// deletion. For a large collection they may hold only the insertions and removals. The first delta of a chain has no
// changes, and only marks the starting point. Each full backup in the chain is made from the cut of a delta, and has
// that delta's number.
//
// The manifest is written after all other files of the delta, and so marks the delta as complete. It contains the
// checksums of these files and of the previous manifest, so a reader notices a missing, damaged or replaced file. No
// file is ever changed.
type Delta struct {
	Format  uint32 `json:"format"`
	Cluster string `json:"cluster"`
	// Number is one higher than that of the previous incremental backup.
	Number uint64 `json:"number"`
	// Time is when the cut was made, as [deltaClock] tells it. Within an epoch it rises by at least a millisecond.
	Time time.Time `json:"time"`
	// SetBackFrom is the time of the previous delta, if that is after Time. Such a delta is the first of its epoch.
	SetBackFrom time.Time `json:"set_back_from,omitzero"`
	// UptimeMs is the monotonic clock of the backup process. Releases up to 1.0.0-rc.1 do not set it.
	UptimeMs *int64 `json:"uptime_ms,omitempty"`
	// IntervalMs is the interval at which the backup process was configured to write incremental backups.
	IntervalMs int64 `json:"interval_ms"`
	// Previous identifies the incremental backup that this one continues. It is zero for the first backup of a chain.
	Previous Link `json:"previous,omitzero"`
	// BrokenBy says why the previous chain could not be continued. It is set only in the first backup of the chain that
	// follows.
	BrokenBy string `json:"broken_by,omitempty"`
	// EncryptedFor is a hash of the public keys for which this backup is encrypted. It is empty without encryption.
	EncryptedFor string `json:"encrypted_for,omitempty"`
	// SavesUsers is true if the continuous backup includes the cluster's users, which are saved whenever they change.
	// It is always false in manifests written by release 0.4.
	SavesUsers bool `json:"saves_users,omitempty"`
	// AccessRevision says how current the saved users and namespaces are. All changes up to this revision of the
	// access policy are in this incremental backup or earlier ones. Release 0.4 does not set it.
	AccessRevision *uint64 `json:"access_revision,omitempty"`
	// Excluded are the namespaces whose keys are left out. Changing them starts a new chain of incremental backups.
	Excluded Excluded `json:"excluded_namespaces,omitempty"`
	// Positions says how far this backup covers the writes of each shard. The next incremental backup continues from
	// there. Each element describes one shard as [first hash, last hash, generation, version].
	Positions [][4]uint64 `json:"positions"`
	// HistoryIDs has the history ID of each of the Positions. It is empty below feature level 15, and if a release up to
	// 1.0.0-rc.3 has written the delta.
	HistoryIDs []uint32 `json:"history_ids,omitempty"`
	// Batches lists the groups of data files that hold the changed keys. Each group is sorted by key. A key may
	// appear in several groups, always with the same record.
	Batches []Batch `json:"batches,omitempty"`
	// Attached lists the metadata files that have changed with this incremental backup, by names such as "settings"
	// and "users".
	Attached map[string]File `json:"attached,omitempty"`

	link Link
	// at is the directory that holds this incremental backup's files.
	at         Location
	identities Identities
	// manifest has the name, size and checksum of the file from which this Delta was read. It is zero unless the
	// Delta comes from readDelta.
	manifest File
}

// Link identifies one incremental backup by its directory (Epoch), its number, and the checksum of its manifest.
type Link struct {
	Epoch  string `json:"term"`
	Number uint64 `json:"number"`
	SHA256 string `json:"sha256"`
}

// Batch is a group of data files in an incremental backup. Together these files hold one sorted sequence of keys.
// They have the same format as the files of a full backup, and their names begin with Prefix.
type Batch struct {
	Prefix string `json:"prefix"`
	Files  []File `json:"files"`
}

// deltaFile is the stored form of an incremental backup's manifest. The field SHA256 is the checksum of the bytes in
// the field Delta. A Link to this backup carries the same checksum.
type deltaFile struct {
	SHA256 string          `json:"sha256"`
	Delta  json.RawMessage `json:"delta"`
}

func deltaName(number uint64) string { return fmt.Sprintf("delta-%09d.json", number) }

// deltaPrefix matches two kinds of names in an incremental backup: the name of a metadata file, and the common prefix
// of some data files (Batch.Prefix).
//
// The part [a-z2-7]+ is random, and differs for each attempt to write the backup. Without it, a delayed S3 write from
// a failed attempt could replace a file of a later attempt.
var deltaPrefix = regexp.MustCompile(`^delta-\d{9,18}-[a-z2-7]+-[a-z0-9]+\.(json)?$`)

// Link returns the directory, number and checksum that identify this incremental backup.
func (d *Delta) Link() Link { return d.link }

// encode returns the contents of the manifest file. It also sets d.link, which includes the manifest's checksum.
func (d *Delta) encode(epoch string) ([]byte, error) {
	body, err := json.Marshal(d)
	if err != nil {
		return nil, err
	}
	d.link = Link{Epoch: epoch, Number: d.Number, SHA256: sumOf(body)}
	text, err := json.Marshal(deltaFile{SHA256: d.link.SHA256, Delta: body})
	return append(text, '\n'), err
}

// errMissing says that the manifest of an incremental backup does not exist.
var errMissing = fmt.Errorf("%w: the file is missing", ErrDamaged)

// readDelta reads and checks the manifest of one incremental backup. The error for an absent manifest wraps
// errMissing.
func readDelta(ctx context.Context, root Location, epoch string, number uint64, ids Identities) (*Delta, error) {
	at, name := root.Sub(epoch), deltaName(number)
	text, err := readFile(ctx, at, name, maxManifestBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", pathOf(at, name), errMissing)
	}
	if err != nil {
		return nil, err
	}
	d := &Delta{link: Link{Epoch: epoch, Number: number}, at: at, identities: ids}
	d.manifest = File{Name: name, Stored: int64(len(text)), SHA256: sumOf(text)}
	if err := d.parse(text); err != nil {
		return nil, fmt.Errorf("%s: %w", pathOf(at, name), err)
	}
	return d, nil
}

func (d *Delta) parse(text []byte) error {
	var file deltaFile
	if err := json.Unmarshal(text, &file); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if sumOf(file.Delta) != file.SHA256 {
		return fmt.Errorf("%w: its checksum is wrong", ErrDamaged)
	}
	d.link.SHA256 = file.SHA256
	err := json.Unmarshal(file.Delta, d)
	if d.Format < firstDeltaFormat || d.Format > deltaFormat {
		return fmt.Errorf("the delta has format %d, this miructl knows those up to %d: use the release that wrote it, or a newer one",
			d.Format, deltaFormat)
	}
	if err := errors.Join(err, d.check(), d.Excluded.check()); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}

// check validates a parsed manifest. It also rejects file names that could lead out of the directory.
func (d *Delta) check() error {
	if d.Number != d.link.Number || (d.Previous != (Link{}) && (d.Previous.Number != d.Number-1 || !epochName.MatchString(d.Previous.Epoch))) {
		return fmt.Errorf("it calls itself delta %d, after %d of %q", d.Number, d.Previous.Number, d.Previous.Epoch)
	}
	for _, b := range d.Batches {
		for i, f := range b.Files {
			if !deltaPrefix.MatchString(b.Prefix) || f.Name != partName(i) {
				return fmt.Errorf("it names the file %q", b.Prefix+f.Name)
			}
		}
	}
	for _, f := range d.Attached {
		if !deltaPrefix.MatchString(f.Name) {
			return fmt.Errorf("it names the file %q", f.Name)
		}
	}
	return delta.Check(d.positions())
}

// mustFollow fails with ErrDamaged unless this incremental backup directly continues the given one.
func (d *Delta) mustFollow(previous Link) error {
	if d.Previous != previous {
		return damage(d.at, deltaName(d.Number), "it does not follow "+previous.Epoch+"/"+deltaName(previous.Number))
	}
	return nil
}

func (d *Delta) positions() []*kvpb.CutPosition {
	all := make([]*kvpb.CutPosition, len(d.Positions))
	for i, p := range d.Positions {
		all[i] = &kvpb.CutPosition{
			Range:    &metapb.HashRange{First: uint32(p[0]), Last: uint32(p[1])},
			Position: &kvpb.FeedPosition{Generation: uint32(p[2]), Version: p[3]},
		}
		if i < len(d.HistoryIDs) {
			all[i].Position.HistoryId = d.HistoryIDs[i]
		}
	}
	return all
}

func (d *Delta) setPositions(all []*kvpb.CutPosition) {
	for _, p := range all {
		r, at := p.GetRange(), p.GetPosition()
		d.Positions = append(d.Positions, [4]uint64{uint64(r.GetFirst()), uint64(r.GetLast()), uint64(at.GetGeneration()), at.GetVersion()})
		d.HistoryIDs = append(d.HistoryIDs, at.GetHistoryId())
	}
	if !slices.ContainsFunc(d.HistoryIDs, func(id uint32) bool { return id != 0 }) {
		d.HistoryIDs = nil
	}
}

// Size returns the totals over all data files of this incremental backup. The count of keys includes deleted keys.
func (d *Delta) Size() (sum File) {
	for _, b := range d.Batches {
		for _, f := range b.Files {
			sum.Keys += f.Keys
			sum.Bytes += f.Bytes
			sum.Stored += f.Stored
		}
	}
	return sum
}

// files returns the data and metadata files of this incremental backup, with their names relative to d.at.
func (d *Delta) files() []File { return append(d.attachedFiles(), d.partFiles()...) }

func (d *Delta) attachedFiles() []File { return slices.Collect(maps.Values(d.Attached)) }

func (d *Delta) partFiles() (files []File) {
	for _, b := range d.Batches {
		for _, f := range b.Files {
			f.Name = b.Prefix + f.Name
			files = append(files, f)
		}
	}
	return files
}

// Interval returns the configured time between this incremental backup and the next.
func (d *Delta) Interval() time.Duration {
	return min(time.Duration(d.IntervalMs)*time.Millisecond, maxEvery)
}

// records yields all records of this incremental backup, and stops at the first error.
func (d *Delta) records(ctx context.Context) iter.Seq2[*kvpb.Record, error] {
	return func(yield func(*kvpb.Record, error) bool) {
		for _, b := range d.Batches {
			m, at := d.partsOf(b)
			for r, err := range m.records(ctx, at) {
				if !yield(r, err) || err != nil {
					return
				}
			}
		}
	}
}

// partsOf presents one batch of this incremental backup's data files as if it were a full backup, so that the same
// code can read both. It returns a manifest and a location for the batch.
func (d *Delta) partsOf(b Batch) (Manifest, Location) {
	return Manifest{Files: b.Files, EncryptedFor: d.EncryptedFor, Identities: d.identities}, prefixed{d.at, b.Prefix}
}

// Verify reads and checks all files of the incremental backup. If a file is encrypted and no secret key was given,
// only its checksum is checked.
func (d *Delta) Verify(ctx context.Context) error {
	for _, f := range d.Attached {
		if err := f.compareSum(ctx, d.at); err != nil {
			return err
		}
	}
	for _, b := range d.Batches {
		m, at := d.partsOf(b)
		if err := m.readParts(ctx, at); err != nil {
			return err
		}
	}
	return nil
}

// Attachments returns the settings and users that have changed with this incremental backup.
func (d *Delta) Attachments(ctx context.Context) (Attachments, error) {
	attached := Attachments{}
	for name, f := range d.Attached {
		text, err := readFile(ctx, d.at, f.Name, maxAttachmentBytes)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil, damage(d.at, f.Name, "the file is missing")
		case err != nil:
			return nil, err
		case sumOf(text) != f.SHA256:
			return nil, damage(d.at, f.Name, "its checksum is not that in "+deltaName(d.Number))
		}
		attached[name] = text
	}
	if d.EncryptedFor == "" {
		return attached, nil
	}
	return attached.mapSecrets(d.identities.decrypt)
}

// prefixed is a Location that puts a prefix before each file name. It lets many incremental backups share one
// directory. Without a prefix their data files would collide, because each backup starts with the name part-000001.
type prefixed struct {
	Location
	prefix string
}

func (p prefixed) Create(name string) (Writer, error) { return p.Location.Create(p.prefix + name) }

func (p prefixed) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return p.Location.Open(ctx, p.prefix+name)
}

func (p prefixed) Remove(ctx context.Context, name string) error {
	return p.Location.Remove(ctx, p.prefix+name)
}
