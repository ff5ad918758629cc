package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/edit"
	"github.com/miruvor/miruvor/tools/miructl/backup/replay"
)

const (
	// inPlaceBytes bounds the memory of the elements that an in-place edit inserts, and of each of its reads. A larger
	// edit rewrites the collection through a temporary file.
	inPlaceBytes = 32 << 20
)

// Editor is the part of a client with which an Applier changes collections in place.
type Editor interface {
	DumpStretches(ctx context.Context, key []byte, offset uint64, stretches ...uint64) (client.Piece, error)
	Edit(ctx context.Context, r *kvpb.StandbyEditRequest) (applied bool, err error)
}

// inPlaceEdit applies the edit of one collection by sending ordinary ops to the cluster (B16). Only one goroutine at a
// time uses it.
type inPlaceEdit struct {
	to    Editor
	retry func(context.Context, func(context.Context) error) error

	// first is the first record of the edit, which has the key, the type and the expiry.
	first  *kvpb.Record
	change replay.Change
	// bytes estimates the memory of the inserted elements.
	bytes int64
}

// add collects the next piece of the edit. It stops storing elements once they exceed inPlaceBytes.
func (e *inPlaceEdit) add(r *kvpb.Record) (err error) {
	if e.first == nil {
		e.first, e.change.Type = r, collection.Type(r.Type)
		if e.change.Edit, err = edit.Parse(r.Edit.Runs); err != nil || !isPiece(r) {
			return fmt.Errorf("%w: the edit of key %q is malformed", ErrDamaged, r.Key)
		}
	}
	p, _ := collection.ParsePiece(r.Value) // the Reader has already validated the piece
	e.bytes += sizeOf(r) + int64(elementBytes*len(p.Elements))
	if e.bytes <= inPlaceBytes {
		e.change.Inserted = append(e.change.Inserted, p.Elements...)
	}
	return nil
}

// apply translates the edit into ops, sends them, and checks the result. It returns replay.ErrRewrite only if it has
// not changed the collection, so that the caller can edit a copy instead.
func (e *inPlaceEdit) apply(ctx context.Context) error {
	if e.bytes > inPlaceBytes {
		return replay.ErrRewrite
	}
	ops, err := e.change.Ops(func(spans ...replay.Span) ([]collection.Element, error) { return e.read(ctx, spans) })
	if err != nil {
		return rewriteIfRefused(err)
	}
	begun := false
	for batch := range replay.Batches(ops) {
		uncertain, err := e.write(ctx, batch)
		if err != nil && !begun && !uncertain {
			return rewriteIfRefused(err)
		}
		if err != nil {
			return err
		}
		begun = true
	}
	return e.check(ctx)
}

// rewriteIfRefused turns a refusal into replay.ErrRewrite if rewriting the whole collection would avoid the refusal.
// That is the case if the ops exceed a limit or do not fit the collection, or if the router is of release 0.4.
func rewriteIfRefused(err error) error {
	if hasReason(err, kvpb.Reason_REASON_INVALID_ARGUMENT) || hasReason(err, kvpb.Reason_REASON_TOO_LARGE) {
		return replay.ErrRewrite
	}
	return err
}

var errEditLost = errors.New("the collection has expired or differs from the primary's, so the next attempt takes it from a base")

// write applies a batch of ops exactly once, on condition that the key still has its current version. The boolean
// result reports whether an attempt had an unknown outcome. Nothing else writes the key, so if the version differs
// after such an attempt, that attempt was applied.
func (e *inPlaceEdit) write(ctx context.Context, ops [][]byte) (uncertain bool, err error) {
	held, err := e.dump(ctx, 0, 0)
	if err != nil {
		return false, err
	}
	r := &kvpb.StandbyEditRequest{Key: e.first.Key, Version: held.Version, Ops: ops}
	switch {
	case e.first.ExpiryMs != 0:
		r.Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_AtMs{AtMs: e.first.ExpiryMs}}
	case !held.Expiry.IsZero():
		r.Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_Never{Never: true}}
	}
	err = e.retry(ctx, func(ctx context.Context) error {
		applied, err := e.to.Edit(ctx, r)
		if err == nil && !applied && !uncertain {
			return errEditLost
		}
		uncertain = uncertain || isUncertain(err)
		return err
	})
	return uncertain, err
}

// check verifies that the inserted elements are at their ranks. It always reads one extra, empty span, so that it
// notices an absent key even if the edit inserts nothing.
func (e *inPlaceEdit) check(ctx context.Context) error {
	got, err := e.read(ctx, append([]replay.Span{{}}, e.change.InsertedSpans()...))
	isSame := func(a, b collection.Element) bool { return slices.EqualFunc(a, b, bytes.Equal) }
	if errors.Is(err, replay.ErrRewrite) || err == nil && !slices.EqualFunc(got, e.change.Inserted, isSame) {
		return errEditLost
	}
	return err
}

// read implements replay.Reader.
func (e *inPlaceEdit) read(ctx context.Context, spans []replay.Span) (elements []collection.Element, err error) {
	size := 0
	for some := range slices.Chunk(spans, collection.MaxStretches/2) {
		unread := unreadSpans(slices.Clone(some))
		for len(unread) > 0 {
			p, err := e.dump(ctx, unread[0].From, unread.stretches()...)
			if err != nil {
				return nil, err
			}
			for _, element := range p.Elements {
				elements = append(elements, collection.Element(element))
				size += sizeOfElement(element)
			}
			if size > inPlaceBytes {
				return nil, replay.ErrRewrite
			}
			if p.Last {
				break
			}
			unread = unread.skip(uint64(len(p.Elements)))
		}
	}
	return elements, nil
}

func sizeOfElement(e client.Element) int {
	size := elementBytes
	for _, word := range e {
		size += len(word)
	}
	return size
}

// dump reads elements of the collection with retries. It fails with errEditLost if the key is absent or has another
// type.
func (e *inPlaceEdit) dump(ctx context.Context, offset uint64, stretches ...uint64) (p client.Piece, err error) {
	err = e.retry(ctx, func(ctx context.Context) error {
		p, err = e.to.DumpStretches(ctx, e.first.Key, offset, stretches...)
		return err
	})
	if err == nil && p.Type != client.Type(e.first.Type) {
		return p, errEditLost
	}
	return p, err
}
