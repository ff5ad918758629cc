package backup

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
)

// These are the format versions of a backup's manifest and data files. A backup gets the lowest version that supports
// the features that it uses, because every reader takes any other version for damage (B7).
const (
	formatOfStrings       = 1
	formatWithCollections = 2
	formatEncrypted       = 3
	formatExcluding       = 4
	formatWithBitmaps     = 5
)

const (
	manifestName = "manifest.json"
	// maxManifestBytes is the largest manifest that any release reads. It has room for maxParts data files.
	maxManifestBytes = 64 << 20
	maxParts         = 320_000
)

var (
	// ErrNoBackup says that a location has no manifest.
	ErrNoBackup = errors.New("no backup")
	// ErrDamaged says that a file of a backup is missing, or differs from what was written.
	ErrDamaged = errors.New("the backup is damaged")
)

// Manifest describes a full backup. It is written last, so its presence marks the backup as complete. Every release
// refuses a manifest with a field that it does not know, so new information needs a separate file (see Attachments)
// or a new format.
type Manifest struct {
	Format  uint32 `json:"format"`
	Cluster string `json:"cluster"`
	// Shards is the number of shards that the cluster had. It is 0 if no placement driver could be asked.
	Shards int `json:"shards"`
	// Started and Ended bound the time of the scan, by the clock of the machine that wrote the backup. Each record was
	// current at some time between them.
	Started time.Time `json:"started"`
	Ended   time.Time `json:"ended"`
	Keys    int64     `json:"keys"`
	// Collections counts the keys that are collections.
	Collections int64 `json:"collections,omitempty"`
	// HasBitmaps says that some of them are strings of over 4 MiB.
	HasBitmaps bool `json:"has_bitmaps,omitempty"`
	// Expiring counts the keys that have an expiry.
	Expiring int64 `json:"expiring"`
	// Bytes is the total size of the keys and values.
	Bytes int64 `json:"bytes"`
	// Stored is the total size of the data files, after compression.
	Stored int64  `json:"stored"`
	Files  []File `json:"files"`
	// EncryptedFor is a hash of the public keys for which the backup is encrypted. It is empty without encryption.
	EncryptedFor string `json:"encrypted_for,omitempty"`
	// Excluded are the namespaces whose keys are left out.
	Excluded Excluded `json:"excluded_namespaces,omitempty"`

	// Identities are the secret keys that decrypt the backup's files. They are not stored in the manifest, so the
	// caller sets them.
	Identities Identities `json:"-"`

	// sum is the SHA-256 of the manifest's file.
	sum string
}

// File describes one file of a backup, usually a data file. "Keys" is the number of its keys. A collection that spans
// several files counts only in the first. "Bytes" is the uncompressed size of the keys and values, and "Stored" is
// the size of the file itself.
type File struct {
	Name   string `json:"name"`
	Keys   int64  `json:"keys"`
	Bytes  int64  `json:"bytes"`
	Stored int64  `json:"stored"`
	SHA256 string `json:"sha256"`
}

func partName(i int) string { return fmt.Sprintf("part-%06d", i+1) }

// ReadManifest reads and checks the manifest of a backup.
func ReadManifest(ctx context.Context, at Location) (Manifest, error) {
	text, err := readFile(ctx, at, manifestName, maxManifestBytes+1)
	if errors.Is(err, fs.ErrNotExist) {
		return Manifest{}, fmt.Errorf("%w in %s: there is no %s, which a backup gets when it is complete", ErrNoBackup, at, manifestName)
	}
	if err != nil {
		return Manifest{}, err
	}
	m, err := parseManifest(text)
	if err != nil {
		return Manifest{}, fmt.Errorf("%s: %w", pathOf(at, manifestName), err)
	}
	m.sum = sumOf(text)
	return m, nil
}

func parseManifest(text []byte) (m Manifest, err error) {
	if len(text) > maxManifestBytes {
		return m, fmt.Errorf("%w: the manifest has more than %d bytes", ErrDamaged, maxManifestBytes)
	}
	// Check the format first, because a newer format may have unknown fields.
	var of struct {
		Format uint32 `json:"format"`
	}
	if err := json.Unmarshal(text, &of); err != nil {
		return m, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if of.Format == 0 {
		return m, fmt.Errorf("%w: the manifest names no format", ErrDamaged)
	}
	if of.Format > formatWithBitmaps {
		return m, fmt.Errorf("the backup has format %d, this miructl knows those up to %d: use the release that wrote it, or a newer one",
			of.Format, formatWithBitmaps)
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&m); err != nil {
		return m, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return m, m.check()
}

// lowestFormat returns the oldest format version that can express the backup.
func (m Manifest) lowestFormat() uint32 {
	switch {
	case m.HasBitmaps:
		return formatWithBitmaps
	case len(m.Excluded) > 0:
		return formatExcluding
	case m.EncryptedFor != "":
		return formatEncrypted
	case m.Collections > 0:
		return formatWithCollections
	}
	return formatOfStrings
}

// check validates a parsed manifest. It compares the manifest's totals with the sums over m.Files, to notice a file
// that is missing from the list. It also rejects file names that could lead out of the directory.
func (m Manifest) check() error {
	if m.Collections < 0 || m.Collections > m.Keys || m.Format != m.lowestFormat() {
		return fmt.Errorf("%w: the manifest of format %d claims %s", ErrDamaged, m.Format, plural.Of(m.Collections, "collection"))
	}
	if err := m.Excluded.check(); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	var keys, size, stored int64
	for i, f := range m.Files {
		if sum, err := hex.DecodeString(f.SHA256); f.Name != partName(i) || err != nil || len(sum) != 32 || f.Keys < 0 || f.Bytes < max(1, f.Keys) || f.Stored <= 0 {
			return fmt.Errorf("%w: file %d of the manifest is %+v", ErrDamaged, i+1, f)
		}
		keys, size, stored = keys+f.Keys, size+f.Bytes, stored+f.Stored
	}
	if keys != m.Keys || size != m.Bytes || stored != m.Stored || m.Expiring < 0 || m.Expiring > m.Keys {
		return fmt.Errorf("%w: the manifest claims %s of %d bytes in %d, its files have %d of %d in %d",
			ErrDamaged, plural.Of(m.Keys, "key"), m.Bytes, m.Stored, keys, size, stored)
	}
	return nil
}
