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
	// An incremental backup can be applied to a collection in place, by inserting and removing single elements.
	// inPlaceBytes limits the memory for this. The limit applies to the elements to insert, and separately to each
	// read of existing elements. For a larger change, the whole collection is rewritten through a temporary file.
	inPlaceBytes = 32 << 20
)

// Editor has the client methods that read and change individual elements of a collection. With them, an incremental
// backup can be applied without rewriting whole collections.
type Editor interface {
	DumpStretches(ctx context.Context, key []byte, offset uint64, stretches ...uint64) (client.Piece, error)
	Edit(ctx context.Context, r *kvpb.StandbyEditRequest) (applied bool, err error)
}

// inPlaceEdit applies an incremental backup's changes to one collection, by sending ordinary ops such as HSET to the
// cluster (B16). Only one goroutine at a time uses it.
type inPlaceEdit struct {
	to    Editor
	retry func(context.Context, func(context.Context) error) error

	// first is the collection's first record in the incremental backup. It has the key, the type and the expiry.
	first  *kvpb.Record
	change replay.Change
	// bytes estimates the memory of the elements that the incremental backup inserts into the collection.
	bytes int64
}

// add takes the collection's next record from the incremental backup, and buffers the elements to insert. It buffers
// at most inPlaceBytes in total. A larger change needs no buffer, because it is applied by rewriting the whole
// collection.
func (e *inPlaceEdit) add(r *kvpb.Record) (err error) {
	if e.first == nil {
		e.first, e.change.Type = r, collection.Type(r.Type)
		if e.change.Edit, err = edit.Parse(r.Edit.Runs); err != nil || !isPiece(r) {
			return fmt.Errorf("%w: the edit of key %q is malformed", ErrDamaged, r.Key)
		}
	}
	p, _ := collection.ParsePiece(r.Value) // the value was validated when the record was read
	e.bytes += sizeOf(r) + int64(elementBytes*len(p.Elements))
	if e.bytes <= inPlaceBytes {
		e.change.Inserted = append(e.change.Inserted, p.Elements...)
	}
	return nil
}

// apply translates the collection's changes into ops, sends them to the cluster, and checks the result. The error
// replay.ErrRewrite tells the caller to rewrite the whole collection instead, and guarantees that the collection is
// still unchanged.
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

// rewriteIfRefused turns the refusal of ops that exceed a limit, or are invalid for this collection, into replay.ErrRewrite.
// It returns other errors unchanged.
func rewriteIfRefused(err error) error {
	if hasReason(err, kvpb.Reason_REASON_INVALID_ARGUMENT) || hasReason(err, kvpb.Reason_REASON_TOO_LARGE) {
		return replay.ErrRewrite
	}
	return err
}

var errEditLost = errors.New("the collection has expired or differs from the primary's, so the next attempt takes it from a base")

// write applies a batch of ops at most once. The result "uncertain" is true if any attempt had an unknown outcome.
//
// The request is conditional on the key's version, so a retry cannot apply the ops twice. After an unknown outcome, a
// retry may find that the version has changed. The cluster has no other writer, so the earlier attempt must have
// succeeded.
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

// check verifies that the collection still exists, and that the inserted elements are at the expected positions. It
// adds an empty range to the read, so that the key is read even if nothing was inserted.
func (e *inPlaceEdit) check(ctx context.Context) error {
	got, err := e.read(ctx, append([]replay.Span{{}}, e.change.InsertedSpans()...))
	isSame := func(a, b collection.Element) bool { return slices.EqualFunc(a, b, bytes.Equal) }
	if errors.Is(err, replay.ErrRewrite) || (err == nil && !slices.EqualFunc(got, e.change.Inserted, isSame)) {
		return errEditLost
	}
	return err
}

// read fetches the collection's elements at the given positions from the cluster. It returns replay.ErrRewrite if
// they exceed inPlaceBytes.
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
