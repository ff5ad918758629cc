package importer

import (
	"bufio"
	"cmp"
	"context"
	"encoding/gob"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/tools/miructl/kvtext"
)

// Summary says what a source held.
type Summary struct {
	Keys     int64 `json:"keys"` // that can be carried
	Bytes    int64 `json:"bytes"`
	Expiring int64 `json:"keys_with_expiry"`
	// Expired counts the keys that the source still listed, but whose time had passed.
	Expired int64 `json:"expired_in_source"`
	// Revision is set for etcd.
	Revision int64      `json:"revision,omitempty"`
	Omitted  []Omission `json:"omitted"`
}

// Snapshot holds the keys of a source in a temporary file. One goroutine owns it.
type Snapshot struct {
	Summary

	file    *os.File
	buffer  *bufio.Writer
	encoder *gob.Encoder
	omitted omissions
	seen    *atomic.Int64
}

// entry is a key in the file.
type entry struct {
	Key, Value []byte
	ExpiryMs   int64 // since 1970, or 0 for never
}

// Take reads a source. It writes a line "kind<TAB>name" to list for all that cannot be carried, and
// counts in seen as it goes.
func Take(ctx context.Context, from Source, prefix string, list io.Writer, seen *atomic.Int64) (*Snapshot, error) {
	file, err := os.CreateTemp("", "miructl-import-*")
	if err != nil {
		return nil, temporaryFileError(err)
	}
	// Without a name, no copy of the data outlives a killed process. Windows refuses: see Close.
	_ = os.Remove(file.Name())
	s := &Snapshot{file: file, buffer: bufio.NewWriter(file), omitted: newOmissions(list), seen: seen}
	s.encoder = gob.NewEncoder(s.buffer)
	if err := s.fill(ctx, from, prefix); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Snapshot) fill(ctx context.Context, from Source, prefix string) error {
	if err := from.Read(ctx, prefix, s); err != nil {
		return err
	}
	if err := s.omitted.list.Flush(); err != nil {
		return fmt.Errorf("write the list of omissions: %w", err)
	}
	s.Omitted = s.omitted.kinds
	slices.SortFunc(s.Omitted, func(a, b Omission) int { return cmp.Compare(a.Kind, b.Kind) })
	return temporaryFileError(s.buffer.Flush())
}

// Close removes the file.
func (s *Snapshot) Close() {
	s.file.Close()
	_ = os.Remove(s.file.Name())
}

func temporaryFileError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the temporary copy of the source: %w; set TMPDIR to a directory with room for all keys and values", err)
}

// admit reports whether a key is within Miruvor's limits, and omits it otherwise.
func (s *Snapshot) admit(key string, valueBytes int64) bool {
	switch {
	case key == "":
		s.omit("empty key", key)
	case len(key) > command.MaxKey:
		s.omit(fmt.Sprintf("key over %d KiB", command.MaxKey>>10), key)
	case valueBytes > command.MaxValue:
		s.omit(fmt.Sprintf("value over %d MiB", command.MaxValue>>20), key)
	default:
		return true
	}
	return false
}

func (s *Snapshot) omit(kind, name string) {
	s.seen.Add(1)
	s.omitted.add(kind, name)
}

func (s *Snapshot) add(e entry) error {
	if !s.admit(string(e.Key), int64(len(e.Value))) {
		return nil
	}
	s.seen.Add(1)
	s.Keys++
	s.Bytes += int64(len(e.Key) + len(e.Value))
	if e.ExpiryMs != 0 {
		s.Expiring++
	}
	return temporaryFileError(s.encoder.Encode(e))
}

// expiryAfter turns a remaining lifetime into a time, so that the source's clock does not matter.
// Redis allows later times than Miruvor, whose last is over 100 million years away.
func expiryAfter(ms int64) int64 {
	now := time.Now().UnixMilli()
	return now + min(ms, command.MaxTime-now)
}

// records reads a snapshot from its start, for package bulk.
type records struct {
	decoder *gob.Decoder
	number  int
	bytes   int64
	// anyExpiry makes a key with an expiry match any other time.
	anyExpiry bool
}

func (s *Snapshot) records() *records {
	return &records{decoder: gob.NewDecoder(io.NewSectionReader(s.file, 0, math.MaxInt64))}
}

func (r *records) Next() (kvtext.Record, error) {
	var e entry
	r.number++
	if err := r.decoder.Decode(&e); err != nil {
		return kvtext.Record{}, err
	}
	r.bytes += int64(len(e.Key) + len(e.Value))
	expiry := kvtext.Expiry{Stated: true}
	if e.ExpiryMs != 0 {
		expiry.At = time.UnixMilli(e.ExpiryMs)
		if r.anyExpiry {
			expiry.TTL = max(time.Until(expiry.At).Round(time.Second), time.Second)
		}
	}
	return kvtext.Record{Key: e.Key, Value: e.Value, Expiry: expiry}, nil
}

func (r *records) Line() int    { return r.number }
func (r *records) Bytes() int64 { return r.bytes }
