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

// After a mistaken deletion, applications create their busiest keys again at once. A restore with the policy Skip
// keeps these new keys, so their old contents stay lost. The restore therefore compares each kept key with the
// backup, and reports the keys that differ. It ignores the expiry of a key, which applications renew without changing
// any data.

// valuesAtOnce bounds how many values are read from the cluster in one call. The cluster's values may be far larger
// than those in the backup.
const valuesAtOnce = 32

// compareKept compares records with the existing keys that the restore has kept, and reports those that differ. It
// takes strings and collections of one piece.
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

// compareKeptPiece is like compareKept, but for a collection with several pieces. It is called for each piece, and
// compares when it gets the last. Only the goroutine that reads the backup calls it.
func (r *restoration) compareKeptPiece(ctx context.Context, record *kvpb.Record) error {
	if !r.options.compares() {
		return nil
	}
	piece := pieceOf(record)
	if piece.Offset == 0 {
		r.largeDigest = bulk.Digest{}
	}
	r.largeDigest.Add(piece)
	if !piece.Last {
		return nil
	}
	return r.compareCollection(ctx, record.Key, r.largeDigest)
}

// compareCollection reads a collection from the cluster. It reports the key if the collection's digest differs from
// the digest of the backup's copy.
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
