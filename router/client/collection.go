package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"strings"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Type is the type of a key's value. Every type except the string is a collection. To access a collection's elements,
// use the Redis protocol, or [Client.GetCollection], [Client.Dump] and [Client.Load].
type Type uint8

// The types of values that a key can hold.
const (
	TypeString Type = iota
	TypeHash
	TypeSet
	TypeSortedSet
	TypeList
	TypeStream
	// TypeBitmap is a long string, one of over 4 MiB. [Client.Get], [Client.Append] and [Client.SetRange] work on it,
	// but scans, watches and a [Txn] treat it as a collection.
	TypeBitmap
)

// String returns the type's name. The Redis command TYPE reports the same, but "string" for a bitmap.
func (t Type) String() string {
	return strings.ToLower(strings.TrimPrefix(kvpb.ValueType(t).String(), "VALUE_TYPE_"))
}

var (
	// ErrWrongType means that a call needs a string but the key holds a collection, or the reverse. Test for it with
	// errors.Is.
	ErrWrongType = errors.New("wrong type")
	// ErrChanged means that a collection was modified while [Client.Dump] was reading it. Dump the collection again
	// from the start, or read it from a consistent snapshot (see [Cut]).
	ErrChanged = errors.New("the collection has changed")
)

// WithTypes lets a get succeed on a key that holds a collection. The returned record then has a Type and no value,
// also for a long string. Without this option or [OmitValue], a get of a collection fails with [ErrWrongType].
func WithTypes() ReadOption { return func(o *readOptions) { o.withTypes = true } }

// Piece holds consecutive elements of a collection. It is limited to 2,048 elements and about 1 MiB.
type Piece struct {
	Type Type
	// Offset is the number of elements in all earlier pieces.
	Offset   uint64
	Elements []Element
	// Last is true if this piece ends the collection.
	Last bool

	// Version and Expiry are the key's version and expiry time. Dump sets them, and Load ignores them.
	Version uint64
	Expiry  time.Time
}

// Element is one element of a collection, as a list of byte strings. Numbers are in decimal. The strings depend on
// the collection's type:
//
//   - hash: the field, the value and, if the field expires, the expiry time in ms since 1970;
//   - set: the member;
//   - list: the value;
//   - sorted set: the member and the score;
//   - stream: a word for the kind of element, such as "entry", and then its data.
type Element [][]byte

// Source says whether [Client.Dump] reads the current data, slightly stale data, or a snapshot. The zero value
// selects the current data.
type Source struct {
	// Cut makes [Client.Dump] read from a consistent snapshot. Set it to the token from [Client.CreateCut]. If the
	// snapshot no longer exists, Dump fails with [ErrCutLost].
	Cut []byte
	// StaleBy, if not zero, lets any replica serve the dump, from data that is at most this old. It cannot be
	// combined with the field Cut.
	StaleBy time.Duration
	// NoTouch keeps the dump from marking the key as recently used. This matters only in a namespace that evicts
	// keys.
	NoTouch bool
}

// Dump reads a collection in pieces of consecutive elements, all from the same version of the key. It yields nothing
// if the key is absent, or if [Client.Load] has not finished writing it. An error ends the iteration. A write to the
// key during the dump causes [ErrChanged], unless [Source.Cut] selects a snapshot to read from.
func (c *Client) Dump(ctx context.Context, key []byte, from Source) iter.Seq2[Piece, error] {
	return func(yield func(Piece, error) bool) {
		request := &kvpb.DumpRequest{Key: key, CutToken: from.Cut, NoTouch: from.NoTouch}
		if from.StaleBy > 0 {
			request.Stale = staleBy(from.StaleBy)
		}
		for version := uint64(0); ; {
			var got *kvpb.DumpResponse
			err := c.callUnary(ctx, "dump", resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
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

// withPiece decodes a collection's elements from r.Value into r.Piece. If the value is malformed, r.Piece stays nil,
// and the caller must read the collection with Dump.
func withPiece(r Record) Record {
	if r.Type == TypeString || len(r.Value) == 0 {
		return r
	}
	var m kvpb.Piece
	if m.UnmarshalVT(r.Value) == nil {
		p := pieceOf(&kvpb.DumpResponse{Piece: &m, Version: r.Version})
		p.Expiry = r.Expiry
		r.Piece = &p
	}
	r.Value = nil
	return r
}

// BatchDump reads up to 1,024 small collections in one call, and returns one answer per key. The elements are in
// [Record.Piece]. That field may be nil, for example if the collection exceeds about 4 KiB. Read such a collection
// with [Client.Dump]. For a key that holds a string, the answer has no value.
func (c *Client) BatchDump(ctx context.Context, keys [][]byte) ([]Answer, error) {
	var got *kvpb.BatchGetResponse
	err := c.callUnary(ctx, "batch_get", resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
		got, err = router.BatchGet(ctx, &kvpb.BatchGetRequest{Keys: keys, OmitValues: true, WithPieces: true})
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(got.Answers) != len(keys) {
		return nil, miscounted(len(got.Answers), len(keys))
	}
	answers := make([]Answer, len(keys))
	for i, a := range got.Answers {
		if d := a.GetError(); d != nil {
			answers[i].Err = fromDetail(d)
			continue
		}
		answers[i] = Answer{Record: withPiece(foundRecord(keys[i], a.GetValue())), Found: a.GetValue().GetFound()}
	}
	return answers, nil
}

func miscounted(answers, keys int) *Error {
	return failure(nil, kvpb.Reason_REASON_FAULT, "the router has sent %d answers for %d keys", answers, keys)
}

// Load writes a collection piece by piece, with one call for each [Piece] of consecutive elements. The piece at
// offset 0 replaces whatever the key holds. Each later piece must begin where the previous piece ended. Commands on
// the key's elements are refused until the last piece is written.
//
// The options are [IfAbsent], [IfPresent], [IfVersion], [TTL] and [ExpireAt]. If the key should expire, pass the
// expiry with the last piece. To detect another client that loads the same key, pass IfVersion with the version that
// the previous Load returned.
//
// After [ErrUnknown], load the key again from its first piece.
func (c *Client) Load(ctx context.Context, key []byte, p Piece, options ...WriteOption) (Write, error) {
	request, err := c.loadRequest(LoadOp{Key: key, Piece: p, Options: options})
	if err != nil {
		return Write{}, err
	}
	var got *kvpb.LoadResponse
	err = c.callLoad(ctx, "load", func(ctx context.Context, router kvpb.KVClient) (err error) {
		got, err = router.Load(ctx, request)
		return err
	})
	return Write{Applied: got.GetApplied(), Version: got.GetVersion()}, err
}

// LoadOp has the arguments of one [Client.Load] in a batch.
type LoadOp struct {
	Key     []byte
	Piece   Piece
	Options []WriteOption
}

// BatchLoad writes chunks of many collections in one call, each as [Client.Load] would. It takes up to 1,024 keys and
// 8 MiB, and returns one outcome for each key. It is not atomic, writes the chunks in any order, and does not retry a
// chunk that has failed: the error is then [ErrPartial].
func (c *Client) BatchLoad(ctx context.Context, loads ...LoadOp) ([]Outcome, error) {
	request, err := c.batchLoadRequest(loads)
	if err != nil {
		return nil, err
	}
	var got *kvpb.BatchLoadResponse
	err = c.callLoad(ctx, "batch_load", func(ctx context.Context, router kvpb.KVClient) (err error) {
		got, err = router.BatchLoad(ctx, request)
		return err
	})
	if err != nil {
		return nil, err
	}
	outcomes, err := outcomesOfLoads(got, len(loads))
	return outcomes, cmp.Or(err, batchError(outcomes))
}

func (c *Client) batchLoadRequest(loads []LoadOp) (*kvpb.BatchLoadRequest, error) {
	request := &kvpb.BatchLoadRequest{Loads: make([]*kvpb.LoadRequest, len(loads))}
	for i, load := range loads {
		one, err := c.loadRequest(load)
		if err != nil {
			return nil, err
		}
		request.Loads[i] = one
	}
	return request, nil
}

func outcomesOfLoads(got *kvpb.BatchLoadResponse, loads int) ([]Outcome, error) {
	if len(got.GetAnswers()) != loads {
		return nil, miscounted(len(got.GetAnswers()), loads)
	}
	outcomes := make([]Outcome, loads)
	for i, a := range got.GetAnswers() {
		outcomes[i].Write = Write{Applied: a.GetLoad().GetApplied(), Version: a.GetLoad().GetVersion()}
		if d := a.GetError(); d != nil {
			outcomes[i].Err = fromDetail(d)
		}
	}
	return outcomes, nil
}

func (c *Client) loadRequest(load LoadOp) (*kvpb.LoadRequest, error) {
	o, p := gather(load.Options), load.Piece
	if o.when != 0 {
		o.refusal = refuseOnlyWhen
	}
	if o.previous {
		o.refusal = refusePrevious
	}
	if err := c.checkMistakes(o.mistakes); err != nil {
		return nil, err
	}
	piece := &kvpb.Piece{Type: kvpb.ValueType(p.Type), Offset: p.Offset, Last: p.Last, Elements: make([]*kvpb.Element, len(p.Elements))}
	for i, words := range p.Elements {
		piece.Elements[i] = &kvpb.Element{Words: words}
	}
	return &kvpb.LoadRequest{Key: bytes.Clone(load.Key), Piece: piece, Expiry: o.expiry, Condition: o.condition}, nil
}

// callLoad makes a Load or BatchLoad call, and retries only if the call certainly had no effect. Shards do not
// deduplicate these calls, so any other retry could apply the call twice.
func (c *Client) callLoad(ctx context.Context, operation string, call func(context.Context, kvpb.KVClient) error) error {
	hadNoEffect := func(e *Error) bool { return e.Kind == kvpb.Kind_KIND_REFUSED && resumable(e) }
	return c.callUnary(ctx, operation, hadNoEffect, func(ctx context.Context, router kvpb.KVClient) error {
		err := call(ctx, router)
		if err != nil && ctx.Err() != nil && kvpb.DetailOf(err) == nil {
			return kvpb.Errorf(kvpb.Reason_REASON_DEADLINE_PASSED, "the router had not answered in time: %v", context.Cause(ctx))
		}
		return err
	})
}
