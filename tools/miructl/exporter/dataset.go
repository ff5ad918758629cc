package exporter

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// Dataset is a copy of a namespace's keys and values in temporary files. An export fills it completely before it
// writes anything to Redis.
type Dataset struct {
	importer.Summary

	source Source
	// index is a temporary file with an entry for each key, in key order. "pieces" is a second file, with the
	// elements of the collections.
	index, pieces *bulk.Spool
	// libraries holds the sources of the namespace's libraries of functions.
	libraries [][]byte
}

// entry describes one key as the export has read it from the cluster. The entries are kept in a temporary file.
type entry struct {
	Key      []byte // the full key, including the prefix of its database
	Type     client.Type
	Version  uint64
	ExpiryMs int64  // the expiry time in ms since 1970, or 0 for never
	Value    []byte // the value, if the key holds a string
	// Omitted is the reason why the export leaves the key out, or "" if the key is exported.
	Omitted string
	// Partial says that the collection kept changing, so that the file lacks some of its elements.
	Partial bool

	// At is the file offset of this collection's first element. The elements of all collections are in one temporary
	// file, which Dataset.pieces refers to.
	At              int64
	Elements, Bytes int64
	// FieldExpiryMs is the earliest expiry of a hash's fields, or 0.
	FieldExpiryMs int64
}

// expiresBy reports whether the key, or one of its fields, expires at or before t.
func (e entry) expiresBy(t time.Time) bool {
	return passed(e.ExpiryMs, t) || passed(e.FieldExpiryMs, t)
}

func passed(expiryMs int64, now time.Time) bool { return expiryMs != 0 && expiryMs <= now.UnixMilli() }

func newDataset(source Source) (*Dataset, error) {
	index, err := bulk.NewSpool()
	if err != nil {
		return nil, spoolError(err)
	}
	pieces, err := bulk.NewSpool()
	if err != nil {
		index.Close()
		return nil, spoolError(err)
	}
	return &Dataset{source: source, index: index, pieces: pieces}, nil
}

// Close removes the files.
func (s *Dataset) Close() {
	s.index.Close()
	s.pieces.Close()
}

func (s *Dataset) entries() iter.Seq2[entry, error] {
	return func(yield func(entry, error) bool) {
		decoder := gob.NewDecoder(io.NewSectionReader(s.index, 0, math.MaxInt64))
		for {
			var e entry
			err := decoder.Decode(&e)
			if errors.Is(err, io.EOF) || !yield(e, spoolError(err)) || err != nil {
				return
			}
		}
	}
}

func spoolError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the temporary copy of the namespace: %w; set TMPDIR to a directory with room for all keys and values", err)
}

func describeKey(database int, name []byte) string {
	return fmt.Sprintf("%.80s in database %d", kvtext.Escape(name), database)
}
