package client

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"strings"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Type is what a key holds. All types but strings are collections. Their elements are reached through
// the Redis protocol, and through [Client.Dump] and [Client.Load].
type Type uint8

// The types.
const (
	TypeString Type = iota
	TypeHash
	TypeSet
	TypeSortedSet
	TypeList
	TypeStream
)

// String returns the name that the Redis command TYPE has for it.
func (t Type) String() string {
	return strings.ToLower(strings.TrimPrefix(kvpb.ValueType(t).String(), "VALUE_TYPE_"))
}

var (
	// ErrWrongType matches the refusal of a call that needs a string and has met a collection, or the
	// reverse.
	ErrWrongType = errors.New("wrong type")
	// ErrChanged matches the error of a Dump whose collection was written between two pieces. Dump it
	// again from the start, or from a [Cut].
	ErrChanged = errors.New("the collection has changed")
)

// WithTypes lets a read find a collection. Its record has a Type and no value. Without this option or
// [OmitValue] the read fails with [ErrWrongType].
func WithTypes() ReadOption { return func(o *readOptions) { o.withTypes = true } }

// Piece is a run of at most 2,048 elements of a collection, and of about 1 MiB.
type Piece struct {
	Type Type
	// Offset is the number of elements in the pieces before it.
	Offset   uint64
	Elements []Element
	// Last says that no piece follows.
	Last bool

	// Version and Expiry are those of the key. Dump sets them, and Load ignores them.
	Version uint64
	Expiry  time.Time
}

// Element is a few words, with numbers in decimal: the field and value of a hash, the member of a set,
// the value of a list, or the member and score of a sorted set. Those of a stream begin with a tag.
type Element [][]byte

// Source says which state [Client.Dump] reads. The zero value is the present one.
type Source struct {
	// Cut, if set, is the token of a [Cut]. The dump fails with [ErrCutLost] if that is gone.
	Cut []byte
	// StaleBy, if not zero, lets any replica answer. It cannot be combined with Cut.
	StaleBy time.Duration
}

// Dump yields the pieces of a collection, all of one version. It yields none if the key is absent or
// is still being loaded. An error ends the iteration. Without a cut, a write between two pieces ends
// it with [ErrChanged]. The cluster must be at feature level 7 or higher.
func (c *Client) Dump(ctx context.Context, key []byte, from Source) iter.Seq2[Piece, error] {
	return func(yield func(Piece, error) bool) {
		request := &kvpb.DumpRequest{Key: key, CutToken: from.Cut}
		if from.StaleBy > 0 {
			request.Stale = staleBy(from.StaleBy)
		}
		for version := uint64(0); ; {
			var got *kvpb.DumpResponse
			err := c.callUnary(ctx, resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
				got, err = router.Dump(ctx, request)
				return err
			})
			if err == nil && version != 0 && got.Version != version {
				err = failure(ErrChanged, kvpb.Reason_REASON_BUSY, "the key %.64q was written while it was dumped: dump it again, or from a cut", key)
			}
			if err != nil {
				yield(Piece{}, err)
				return
			}
			if got.Piece == nil || !yield(pieceOf(got), nil) || got.Piece.Last {
				return
			}
			version = got.Version
			request.Offset += uint64(len(got.Piece.Elements))
		}
	}
}

func pieceOf(got *kvpb.DumpResponse) Piece {
	m := got.Piece
	p := Piece{Type: Type(m.Type), Offset: m.Offset, Last: m.Last, Version: got.Version, Expiry: timeOf(got.ExpiryMs)}
	p.Elements = make([]Element, len(m.Elements))
	for i, e := range m.Elements {
		p.Elements[i] = e.GetWords()
	}
	return p
}

// Load stores one piece of a collection. The piece at offset 0 replaces the key, whatever it holds,
// and every other must continue it. Until the last piece, the key refuses commands on its elements.
//
// The options are [IfAbsent], [IfPresent], [IfVersion], [TTL] and [ExpireAt]. Give an expiry with the
// last piece. To keep out another loader, give each later piece IfVersion with the last result's.
//
// After [ErrUnknown], load the key again from its first piece.
func (c *Client) Load(ctx context.Context, key []byte, p Piece, options ...WriteOption) (Write, error) {
	o := gather(options)
	c.warn(o.warning)
	piece := &kvpb.Piece{Type: kvpb.ValueType(p.Type), Offset: p.Offset, Last: p.Last, Elements: make([]*kvpb.Element, len(p.Elements))}
	for i, words := range p.Elements {
		piece.Elements[i] = &kvpb.Element{Words: words}
	}
	request := &kvpb.LoadRequest{Key: bytes.Clone(key), Piece: piece, Expiry: o.expiry, Condition: o.condition}
	var got *kvpb.LoadResponse
	hadNoEffect := func(e *Error) bool { return e.Kind == kvpb.Kind_KIND_REFUSED && resumable(e) }
	err := c.callUnary(ctx, hadNoEffect, func(ctx context.Context, router kvpb.KVClient) (err error) {
		got, err = router.Load(ctx, request)
		if err != nil && ctx.Err() != nil && kvpb.DetailOf(err) == nil {
			return kvpb.Errorf(kvpb.Reason_REASON_DEADLINE_PASSED, "the router had not answered in time: %v", context.Cause(ctx))
		}
		return err
	})
	return Write{Applied: got.GetApplied(), Version: got.GetVersion()}, err
}
