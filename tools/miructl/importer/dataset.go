package importer

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// Summary counts the keys that an import has read, and lists what it cannot copy.
type Summary struct {
	Keys     int64 `json:"keys"` // the number of keys that can be copied
	Bytes    int64 `json:"bytes"`
	Expiring int64 `json:"keys_with_expiry"`
	// Collections counts the keys that are not strings. The field Elements counts the elements in those keys.
	Collections int64 `json:"collections"`
	Elements    int64 `json:"elements"`
	// Expired counts the keys that vanished from the source during the import. They appeared in the list of keys, but
	// expired or were deleted before their values were read.
	Expired int64 `json:"expired_in_source"`
	// Revision is the etcd revision that was read. It is zero for other sources.
	Revision int64      `json:"revision,omitempty"`
	Omitted  []Omission `json:"omitted"`
	// Databases has the number of keys to copy for each destination database. Ignored lists the source's databases
	// that have keys, but that the user did not select.
	Databases []DatabaseKeys `json:"databases,omitempty"`
	Ignored   []int          `json:"ignored_databases,omitempty"`
	// Large has the collections that are copied, but that a command or script may be unable to read whole.
	Large bulk.Biggest `json:"large_collections,omitzero"`
	// Libraries counts the libraries of functions. One of the keys holds them all.
	Libraries int `json:"libraries,omitempty"`
	// AbsentCommands has what the clients of a Redis server have called, and could not call here.
	AbsentCommands []AbsentCommand `json:"absent_commands,omitempty"`
}

// maxLargeNamed bounds the keys of Summary.Large.
const maxLargeNamed = 100

// DatabaseKeys is the number of keys to copy into one numbered database.
type DatabaseKeys struct {
	Database int   `json:"database"`
	Keys     int64 `json:"keys"`
}

// Dataset holds the keys and values that an import has read, in temporary files. Only one goroutine may fill it.
type Dataset struct {
	Summary

	// These are the import's three temporary files:
	//   - "strings" holds the string keys with their values.
	//   - "index" holds the name and metadata of each collection that was read completely.
	//   - "pieces" holds the elements of the collections.
	strings, index, pieces *bulk.Spool
	encoder, indexEncoder  *gob.Encoder
	omitted                Omissions
	seen                   *atomic.Int64

	// keyPrefix is put before each imported key, to place the key in the database "into".
	//
	// kindSuffix is appended to messages about skipped keys. It names the Redis database being read, as in " in
	// database 3".
	into       keyspace.Keyspace
	keyPrefix  []byte
	kindSuffix string

	libraries libraries
	warnings  []string
}

// entry is one imported string key, as it is stored in the import's temporary file.
type entry struct {
	Key, Value []byte
	ExpiryMs   int64 // the expiry time in ms since 1970, or 0 for never
}

// Take reads the keys to import from a source, and saves them in temporary files. If the cluster cannot hold an item,
// Take writes the line "reason<TAB>name" to "list". To show progress, it increments "seen" for each key and each
// collection element.
func Take(ctx context.Context, from Source, prefix string, list io.Writer, seen *atomic.Int64) (*Dataset, error) {
	return newDataset(list, seen, func(s *Dataset) error { return from.Read(ctx, prefix, s) })
}

func newDataset(list io.Writer, seen *atomic.Int64, read func(*Dataset) error) (*Dataset, error) {
	s := &Dataset{omitted: NewOmissions(list), seen: seen}
	if err := s.fill(read); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Dataset) fill(read func(*Dataset) error) (err error) {
	for _, file := range []**bulk.Spool{&s.strings, &s.index, &s.pieces} {
		if *file, err = bulk.NewSpool(); err != nil {
			return temporaryFileError(err)
		}
	}
	s.encoder, s.indexEncoder = gob.NewEncoder(s.strings), gob.NewEncoder(s.index)
	if err := read(s); err != nil {
		return err
	}
	if s.Omitted, err = s.omitted.Finish(); err != nil {
		return err
	}
	return temporaryFileError(errors.Join(s.strings.Flush(), s.index.Flush(), s.pieces.Flush()))
}

// Close removes the temporary files that hold the imported keys.
func (s *Dataset) Close() {
	for _, file := range []*bulk.Spool{s.strings, s.index, s.pieces} {
		if file != nil {
			file.Close()
		}
	}
}

func temporaryFileError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the temporary copy of the source: %w; set TMPDIR to a directory with room for all keys and values", err)
}

// warn keeps a warning for the user, unless it is empty or repeated.
func (s *Dataset) warn(text string) {
	if text != "" && !slices.Contains(s.warnings, text) {
		s.warnings = append(s.warnings, text)
	}
}

var omittedValue = fmt.Sprintf("value over %d MiB", command.MaxValue>>20)

// admit reports whether a key and its value are within Miruvor's size limits. If not, the key is recorded as left
// out.
func (s *Dataset) admit(key string, valueBytes int64) bool {
	switch {
	case key == "":
		s.omit("empty key", key)
	case len(s.keyPrefix)+len(key) > command.MaxKey:
		s.omit(fmt.Sprintf("key over %d KiB", command.MaxKey>>10), key)
	case valueBytes > command.MaxValue:
		s.omit(omittedValue, key)
	default:
		return true
	}
	return false
}

func (s *Dataset) omit(kind, name string) {
	s.seen.Add(1)
	s.omitted.Add(kind+s.kindSuffix, name)
}

func (s *Dataset) add(e entry) error {
	if !s.admit(string(e.Key), int64(len(e.Value))) {
		return nil
	}
	s.count(int64(len(e.Key)+len(e.Value)), e.ExpiryMs)
	e.Key = slices.Concat(s.keyPrefix, e.Key)
	return temporaryFileError(s.encoder.Encode(e))
}

func (s *Dataset) count(bytes, expiryMs int64) {
	s.seen.Add(1)
	s.Keys++
	s.Bytes += bytes
	if expiryMs != 0 {
		s.Expiring++
	}
}

// expiryAfter converts a TTL to an expiry time in ms since 1970. It uses this machine's clock, so the source's clock
// does not matter. Redis allows later expiries than Miruvor, so the result is capped at command.MaxTime, which is
// over 100 million years away.
func expiryAfter(ms int64) int64 {
	now := time.Now().UnixMilli()
	return now + min(ms, command.MaxTime-now)
}

// An import first saves the source's string keys in a temporary file. The type "records" reads them back from that
// file, and implements bulk.Records.
type records struct {
	decoder *gob.Decoder
	number  int
	bytes   int64
	slack   time.Duration // see Target.ExpirySlack
}

func (s *Dataset) records() *records {
	return &records{decoder: gob.NewDecoder(io.NewSectionReader(s.strings, 0, math.MaxInt64))}
}

func (r *records) Next() (kvtext.Record, error) {
	var e entry
	r.number++
	if err := r.decoder.Decode(&e); err != nil {
		return kvtext.Record{}, err
	}
	r.bytes += int64(len(e.Key) + len(e.Value))
	return kvtext.Record{Key: e.Key, Value: e.Value, Expiry: expiryToMatch(e.ExpiryMs, r.slack)}, nil
}

func expiryToMatch(ms int64, slack time.Duration) kvtext.Expiry {
	expiry := kvtext.Expiry{Stated: true, Slack: slack}
	if ms != 0 {
		expiry.At = time.UnixMilli(ms)
	}
	return expiry
}

func (r *records) Line() int    { return r.number }
func (r *records) Bytes() int64 { return r.bytes }
