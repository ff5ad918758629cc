package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// A restore with `--existing skip` keeps the keys that already exist. This file reports which of those keys differ
// from the backup.
//
// The report matters after an accidental deletion. An application may already have recreated a deleted key, and the
// restore would then silently skip the old contents. Expiries are not compared, because applications renew them
// without changing any data.

// valuesAtOnce bounds how many values are read from the cluster in one call, to be compared with the backup. It is
// small because the reply's size cannot be predicted: a value in the cluster may be far larger than in the backup.
const valuesAtOnce = 32

// compareKept takes the backup's records that a restore has skipped because their keys already exist. It calls
// r.options.Differs for each key that has a different value in the cluster. It handles strings and small collections;
// compareKeptPiece handles large ones.
func (r *restoration) compareKept(ctx context.Context, kept []*kvpb.Record) error {
	if !r.options.compares() {
		return nil
	}
	strings, collections := splitByKind(kept)
	for some := range slices.Chunk(strings, valuesAtOnce) {
		answers, err := r.readKeys(ctx, some, client.WithTypes())
		if err != nil {
			return err
		}
		for i, a := range answers {
			if !hasValue(a, some[i]) {
				r.options.Differs(some[i].Key)
			}
		}
	}
	var unread []*kvpb.Record
	for i, a := range bulk.DumpSmall(ctx, r.to, keysOf(collections)) {
		switch saved, held := collections[i], a.Record.Piece; {
		case held == nil || !held.Last:
			unread = append(unread, saved)
		case digestOf(*held) != digestOf(pieceOf(saved)):
			r.options.Differs(saved.Key)
		}
	}
	return bulk.Singly(unread, func(saved *kvpb.Record) error {
		return r.compareCollection(ctx, saved.Key, digestOf(pieceOf(saved)))
	})
}

// compareKeptPiece compares a large collection in the backup with an existing key that the restore has skipped.
//
// The backup stores such a collection in several pieces, which one goroutine must pass in order. Each piece is added
// to a checksum. At the last piece, that checksum is compared with the collection in the cluster.
func (r *restoration) compareKeptPiece(ctx context.Context, large *largeCollection, record *kvpb.Record) error {
	if !r.options.compares() {
		return nil
	}
	piece := pieceOf(record)
	if piece.Offset == 0 {
		large.digest = bulk.Digest{}
	}
	large.digest.Add(piece)
	if !piece.Last {
		return nil
	}
	return r.compareCollection(ctx, record.Key, large.digest)
}

// compareCollection checks whether a collection in the cluster matches the backup, by comparing digests. If they
// differ, it calls r.options.Differs with the key.
func (r *restoration) compareCollection(ctx context.Context, key []byte, saved bulk.Digest) error {
	equal, err := bulk.Retry(ctx, r.retries(), r.done, func() (bool, error) {
		var held bulk.Digest
		for piece, err := range r.to.Dump(ctx, key, client.Source{}) {
			if errors.Is(err, client.ErrWrongType) || errors.Is(err, client.ErrChanged) || held.Elements > saved.Elements {
				return false, nil
			}
			if err != nil {
				return false, fmt.Errorf("read key %q: %w", key, err)
			}
			held.Add(piece)
		}
		return held == saved, nil
	})
	if err == nil && !equal {
		r.options.Differs(key)
	}
	return err
}

func hasValue(a client.Answer, r *kvpb.Record) bool {
	return a.Found && a.Record.Type == client.TypeString && bytes.Equal(a.Record.Value, r.Value)
}

func digestOf(whole client.Piece) (d bulk.Digest) {
	d.Add(whole)
	return d
}
