package exporter

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

const outsideDatabases = "key outside the databases"

// Source is the namespace that an export reads.
type Source struct {
	Cluster   importer.Cluster
	Namespace keyspace.Namespace
	// Cut is the state of all shards to read from. If it is nil, the export reads the live
	// keys, each at a different time.
	Cut []byte
}

type reader struct {
	Source
	to      *Dataset
	target  *Target
	index   *gob.Encoder
	omitted importer.Omissions
	keysIn  [keyspace.Databases]int64
	seen    *atomic.Int64
}

// Take reads a namespace into a Dataset, which the caller must close. For each key that the target Redis cannot
// hold, it writes a line "reason<TAB>name" to "list". The counter "seen" shows the progress, in keys and collection
// elements.
func Take(ctx context.Context, from Source, target *Target, list io.Writer, seen *atomic.Int64) (*Dataset, error) {
	s, err := newDataset(from)
	if err != nil {
		return nil, err
	}
	r := &reader{Source: from, to: s, target: target, index: gob.NewEncoder(s.index), omitted: importer.NewOmissions(list), seen: seen}
	if err := r.readAll(ctx); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (r *reader) readAll(ctx context.Context) (err error) {
	var window []*client.Record
	for record, err := range importer.ScanRanges(ctx, r.Cluster, r.Namespace.Ranges(), client.Range{WithPieces: true, Cut: r.Cut}) {
		if err != nil {
			return err
		}
		window = append(window, &record)
		if len(window) < readWindow {
			continue
		}
		if err := r.readWindow(ctx, window); err != nil {
			return err
		}
		window = window[:0]
	}
	if err := r.readWindow(ctx, window); err != nil {
		return err
	}
	for database, keys := range r.keysIn {
		if keys > 0 {
			r.to.Databases = append(r.to.Databases, importer.DatabaseKeys{Database: database, Keys: keys})
		}
	}
	if r.to.Omitted, err = r.omitted.Finish(); err != nil {
		return err
	}
	return spoolError(errors.Join(r.to.index.Flush(), r.to.pieces.Flush()))
}

func (r *reader) readWindow(ctx context.Context, window []*client.Record) error {
	r.prefetch(ctx, window)
	for _, record := range window {
		e, found, err := r.readKey(ctx, *record)
		if err != nil {
			return fmt.Errorf("read key %.80s: %w", kvtext.Escape(record.Key), err)
		}
		if !found {
			continue
		}
		if err := r.add(e); err != nil {
			return err
		}
	}
	return nil
}

// prefetch speeds up the export of small collections. It reads the first chunk of each given collection concurrently.
// If a collection fits into that chunk, prefetch stores the chunk in record.Piece. Errors are ignored, because
// readKey later reads whatever is missing.
func (r *reader) prefetch(ctx context.Context, window []*client.Record) {
	var open []*client.Record
	for _, record := range window {
		if record.Type != client.TypeString && record.Piece == nil {
			open = append(open, record)
		}
	}
	_ = bulk.Singly(open, func(record *client.Record) error {
		for p, err := range r.Cluster.Dump(ctx, record.Key, client.Source{Cut: r.Cut, NoTouch: true}) {
			if p.Last {
				record.Piece = &p
			}
			return err
		}
		return nil
	})
}

// readKey reads the whole value of a key that the scan has found. If the key is written during the read, readKey
// starts over, so that it never mixes two versions. By then the key may have another type, or may be gone.
func (r *reader) readKey(ctx context.Context, record client.Record) (e entry, found bool, err error) {
	for range dumpAttempts {
		e = entry{Key: record.Key, Type: record.Type, Version: record.Version, ExpiryMs: expiryMs(record.Expiry), At: r.to.pieces.End}
		whole, err := r.readValue(ctx, record, &e)
		if whole || err != nil {
			return e, whole, err
		}
		scanned := record.Version
		if record, found, err = r.scanOne(ctx, record.Key); !found {
			return e, false, err
		}
		if record.Version == scanned && e.Elements == 0 {
			e.Omitted = "collection that a restore or an import has loaded only in part"
			return e, true, nil
		}
	}
	e.Omitted, e.Partial = "collection that is written faster than it can be read", true
	return e, true, nil
}

func (r *reader) readValue(ctx context.Context, record client.Record, e *entry) (whole bool, err error) {
	switch {
	case record.Type == client.TypeString:
		e.Value, e.Bytes = record.Value, int64(len(record.Value))
		return true, nil
	case record.Piece != nil:
		return true, r.addPiece(e, *record.Piece)
	}
	for p, err := range r.Cluster.Dump(ctx, record.Key, client.Source{Cut: r.Cut, NoTouch: true}) {
		if errors.Is(err, client.ErrChanged) || errors.Is(err, client.ErrWrongType) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		if err := r.addPiece(e, p); err != nil {
			return false, err
		}
		whole = p.Last
	}
	return whole, nil
}

func (r *reader) addPiece(e *entry, p client.Piece) error {
	e.Type, e.Version, e.ExpiryMs = p.Type, p.Version, expiryMs(p.Expiry)
	e.Elements += int64(len(p.Elements))
	for _, words := range p.Elements {
		if p.Type == client.TypeBitmap { // Redis stores the gaps too
			page, _ := collection.Element(words).Patch()
			e.Bytes = max(e.Bytes, int64(page.End()))
			continue
		}
		for _, word := range words {
			e.Bytes += int64(len(word))
		}
		if p.Type != client.TypeHash {
			continue
		}
		if ms := int64(collection.Element(words).FieldExpiry()); ms != 0 && (e.FieldExpiryMs == 0 || ms < e.FieldExpiryMs) {
			e.FieldExpiryMs = ms
		}
	}
	r.seen.Add(int64(len(p.Elements)))
	return spoolError(r.to.pieces.AddPiece(p))
}

func (r *reader) scanOne(ctx context.Context, key []byte) (_ client.Record, found bool, _ error) {
	for record, err := range r.Cluster.Scan(ctx, client.Range{Prefix: key, Limit: 1, WithPieces: true, Cut: r.Cut, Loose: r.Cut == nil}) {
		return record, err == nil && bytes.Equal(record.Key, key), err
	}
	return client.Record{}, false, nil
}

// add appends a key to the index. If the target Redis cannot hold the key, the key is still listed, but marked as
// omitted. At the end, the export compares the index with the cluster, and would mistake an unlisted key for a new one.
func (r *reader) add(e entry) error {
	database, name, ok := r.Namespace.Split(e.Key)
	switch {
	case functionkey.Is(e.Key):
		e.Omitted, name = r.addLibraries(e.Value), e.Key
	case !ok:
		e.Omitted, name = outsideDatabases, e.Key
	case database >= r.target.databases:
		e.Omitted = "key beyond the target's setting `databases`"
	case e.FieldExpiryMs != 0 && !r.target.hasFieldExpiry:
		e.Omitted = "hash with expiring fields (needs Redis 7.4 or Valkey 9)"
	case bytes.HasPrefix(name, []byte(temporaryPrefix)):
		e.Omitted = "temporary key of an export"
	}
	switch {
	case e.Omitted == "" && !ok: // The libraries do not count as a key.
	case e.Omitted == "":
		r.count(e, database, name)
	case database == 0:
		r.omitted.Add(e.Omitted, string(name))
	default:
		r.omitted.Add(fmt.Sprintf("%s in database %d", e.Omitted, database), string(name))
	}
	r.seen.Add(1)
	return spoolError(r.index.Encode(e))
}

func (r *reader) count(e entry, database int, name []byte) {
	r.keysIn[database]++
	r.to.Keys++
	r.to.Bytes += int64(len(name)) + e.Bytes
	r.to.Elements += e.Elements
	if e.Type != client.TypeString {
		r.to.Collections++
	}
	if e.ExpiryMs != 0 {
		r.to.Expiring++
	}
}

func expiryMs(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}
