package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Record is a key's value at one version.
type Record struct {
	Key, Value []byte
	// Version grows with every change of the key.
	Version uint64
	// Expiry is when the record expires; zero if never.
	Expiry time.Time
	// ValueOmitted is set if the value was left out of the response. For example, [Write.Previous] has no value if
	// the response would be too large, if the router is short of memory, or if the key holds a collection.
	ValueOmitted bool
	// Type is the type of the key's value. For a collection, Value is nil, and [Client.GetCollection] reads the
	// elements.
	Type Type
	// Piece holds all elements if the key is a small collection. Only [Client.BatchDump] and scans with
	// [Range.WithPieces] set it.
	Piece *Piece
	// Size is the bytes that the key and its value count towards a quota of storage. It is an estimate for a
	// collection of over 1 MiB. Only scans with [Range.WithSizes] set it.
	Size uint64
}

// Write is the result of a call that writes a key, such as Put or Delete.
type Write struct {
	// Applied is false if a condition did not hold; then nothing changed.
	Applied bool
	// Version is the key's new version after a Put. In a transaction over several shards it can be 0, meaning
	// unknown. That happens if the key's shard did not confirm the write in time, or if the call was retried.
	Version uint64
	// Existed says whether a Delete or an Expire found the key.
	Existed bool
	// Length is the value's length after Append or SetRange. The field Sum is the result of Increment, and the field
	// SumText is the result of IncrementFloat.
	Length  uint64
	Sum     int64
	SumText string
	// Previous is the key's record before the call, or nil if the key had none. It is set only if ReturnPrevious was
	// given, or if the condition did not hold.
	Previous *Record
	// Expiry is when the written record expires; zero if never.
	Expiry time.Time
}

// Answer is the result for one key of a BatchGet.
type Answer struct {
	Record Record
	Found  bool
	Err    error
}

// ReadOption configures a read.
type ReadOption func(*readOptions)

type readOptions struct {
	stale     *kvpb.Stale
	omitValue bool
	oneMoment bool
	withTypes bool
}

// Stale lets any replica serve the read, from data that is at most maxAge old. Clock skew between stores can add to
// that age.
//
// A disaster recovery can discard a shard's latest writes. A stale read may still return those discarded writes.
func Stale(maxAge time.Duration) ReadOption {
	return func(o *readOptions) { o.stale = staleBy(maxAge) }
}

func staleBy(maxAge time.Duration) *kvpb.Stale {
	return &kvpb.Stale{MaxAgeMs: uint32(min(max(0, maxAge.Milliseconds()), math.MaxUint32))}
}

// OmitValue reads only a key's existence, type, version and expiry.
func OmitValue() ReadOption { return func(o *readOptions) { o.omitValue = true } }

// OneMoment makes [Client.BatchGet] read all keys at the same moment, so that the batch never sees half of a
// transaction. The batch then runs as a [Txn] of gets, and has the limits of a Txn. Any error except [ErrWrongType]
// fails the whole batch. This option cannot be combined with [Stale]. For more keys or a range, use a [Snapshot].
func OneMoment() ReadOption { return func(o *readOptions) { o.oneMoment = true } }

// Get reads a key. Unless Stale is given, it sees every write acknowledged before the call.
//
// It reads a long string ([TypeBitmap]) in pieces of one version, and returns it as a [TypeString]. If the key is
// written meanwhile, the call starts over, and at the deadline fails with [ErrChanged]. A [Snapshot] never does.
func (c *Client) Get(ctx context.Context, key []byte, options ...ReadOption) (record Record, found bool, err error) {
	var o readOptions
	for _, option := range options {
		option(&o)
	}
	record, found, err = c.get(ctx, key, o)
	if !isLongString(err) {
		return record, found, err
	}
	return c.getLongString(ctx, key, o)
}

// get makes one request.
func (c *Client) get(ctx context.Context, key []byte, o readOptions) (record Record, found bool, err error) {
	answer, err := c.do(ctx, &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{
		Key: bytes.Clone(key), Stale: o.stale, OmitValue: o.omitValue, WithTypes: o.withTypes,
	}}}, false)
	if err != nil {
		return Record{}, false, err
	}
	got := answer.GetGet()
	return foundRecord(key, got), got.GetFound(), nil
}

func foundRecord(key []byte, got *kvpb.GetResponse) Record {
	return Record{Key: key, Value: got.GetValue(), Version: got.GetVersion(), Expiry: timeOf(got.GetExpiryMs()), Type: Type(got.GetType())}
}

// batchWidth bounds the keys of one BatchGet that are in flight at once.
const batchWidth = 256

// BatchGet returns one answer per key, in order. Each read is linearizable, but the reads form a consistent snapshot
// only with the option [OneMoment].
//
// Without [WithTypes], a key that holds a collection gets the error [ErrWrongType]. So does a long string with
// [OneMoment].
func (c *Client) BatchGet(ctx context.Context, keys [][]byte, options ...ReadOption) []Answer {
	var o readOptions
	for _, option := range options {
		option(&o)
	}
	if o.oneMoment && len(keys) > 0 {
		return c.getAtOneMoment(ctx, keys, options)
	}
	return c.getEach(ctx, keys, batchWidth, options)
}

// getEach reads the keys concurrently, at most width at a time.
func (c *Client) getEach(ctx context.Context, keys [][]byte, width int, options []ReadOption) []Answer {
	answers := make([]Answer, len(keys))
	get := func(i int) {
		a := &answers[i]
		a.Record, a.Found, a.Err = c.Get(ctx, keys[i], options...)
	}
	if len(keys) == 1 {
		get(0)
		return answers
	}
	var group errgroup.Group
	group.SetLimit(width)
	for i := range keys {
		group.Go(func() error {
			get(i)
			return nil // errors are reported per key
		})
	}
	_ = group.Wait()
	return answers
}

func (c *Client) getAtOneMoment(ctx context.Context, keys [][]byte, options []ReadOption) []Answer {
	gets := make([]Op, len(keys))
	for i, key := range keys {
		gets[i] = GetOp(key, options...)
	}
	result, err := c.runTxn(ctx, Txn{Then: gets})
	for _, got := range result.Outcomes {
		if !errors.Is(got.Err, ErrWrongType) {
			err = cmp.Or(err, got.Err)
		}
	}
	answers := make([]Answer, len(keys))
	for i := range answers {
		if err != nil {
			answers[i].Err = err
			continue
		}
		got := result.Outcomes[i]
		answers[i] = Answer{Record: got.Record, Found: got.Found, Err: got.Err}
	}
	return answers
}

func previous(r *kvpb.Record) *Record {
	if r == nil {
		return nil
	}
	record := recordOf(r)
	record.ValueOmitted = record.ValueOmitted || record.Type != TypeString
	return &record
}

func recordOf(r *kvpb.Record) Record {
	return Record{Key: r.Key, Value: r.Value, Version: r.Version, Expiry: timeOf(r.ExpiryMs), ValueOmitted: r.ValueOmitted, Type: Type(r.Type), Size: r.Size}
}

// timeOf converts Unix milliseconds; 0 becomes the zero time.
func timeOf(ms uint64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(ms))
}
