package client

import (
	"bytes"
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// WriteOption configures a write.
type WriteOption func(*writeOptions)

type writeOptions struct {
	condition *kvpb.Condition
	expiry    *kvpb.Expiry
	when      kvpb.ExpireWhen // the condition of an Expire
	previous  bool
	mistakes
}

// TTL makes the record expire after the given time, counted from when the write is applied, and at least 1 ms. A write
// with a TTL that is not positive is refused. For no expiry, use [Never].
func TTL(d time.Duration) WriteOption {
	return func(o *writeOptions) {
		if d <= 0 {
			o.refusal = refuseTTL
		}
		o.expiry = &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: uint64(max(1, d.Milliseconds()))}}
	}
}

// Lease is like [TTL], for a key that its owner renews with [Client.Expire]. If the key runs out during an outage or an
// election or just after it, the cluster keeps it for 10 s after that, so that the owner can get through. In a batch or a
// transaction, Lease is the same as TTL.
func Lease(d time.Duration) WriteOption {
	return func(o *writeOptions) {
		TTL(d)(o)
		o.expiry.Lease = true
	}
}

// ExpireAt makes the record expire at the given time. The zero time means never, as in [Record]. Any other time in
// the past deletes the key.
func ExpireAt(t time.Time) WriteOption {
	if t.IsZero() {
		return Never()
	}
	return func(o *writeOptions) {
		o.expiry = &kvpb.Expiry{Is: &kvpb.Expiry_AtMs{AtMs: uint64(max(0, t.UnixMilli()))}}
	}
}

// KeepTTL preserves the expiry of the record that a Put replaces.
func KeepTTL() WriteOption {
	return func(o *writeOptions) { o.expiry = &kvpb.Expiry{Is: &kvpb.Expiry_Keep{Keep: true}} }
}

// Never is an option that makes a record never expire. [Client.Expire] uses it if no other expiry is given.
func Never() WriteOption {
	return func(o *writeOptions) { o.expiry = &kvpb.Expiry{Is: &kvpb.Expiry_Never{Never: true}} }
}

// ExpireWhen is a condition on a record's current expiry. A record without an expiry counts as expiring later than
// any time.
type ExpireWhen = kvpb.ExpireWhen

// These are the conditions that [OnlyWhen] can put on an Expire. The matching options of Redis's EXPIRE are in
// parentheses.
//   - WhenNone: the key has no expiry (NX).
//   - WhenAny: the key has an expiry (XX).
//   - WhenLater: the key has an expiry, and the new one is later (GT).
//   - WhenSooner: the key has no expiry, or the new one is sooner (LT).
//   - WhenCutShort: the key has an expiry, and the new one is sooner (XX LT).
const (
	WhenNone     ExpireWhen = kvpb.ExpireWhen_EXPIRE_WHEN_HAS_NONE
	WhenAny      ExpireWhen = kvpb.ExpireWhen_EXPIRE_WHEN_HAS_ONE
	WhenLater    ExpireWhen = kvpb.ExpireWhen_EXPIRE_WHEN_LATER
	WhenSooner   ExpireWhen = kvpb.ExpireWhen_EXPIRE_WHEN_SOONER
	WhenCutShort ExpireWhen = kvpb.ExpireWhen_EXPIRE_WHEN_CUT_SHORT
)

// OnlyWhen makes an Expire depend on the key's current expiry. Any other kind of write fails if it is given this
// option.
func OnlyWhen(w ExpireWhen) WriteOption { return func(o *writeOptions) { o.when = w } }

// IfAbsent applies the write only if the key does not exist.
func IfAbsent() WriteOption {
	return when(&kvpb.Condition{Is: &kvpb.Condition_Absent{Absent: true}})
}

// IfPresent applies the write only if the key exists.
func IfPresent() WriteOption {
	return when(&kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}})
}

// IfVersion applies the write only to this version of the record. No record has version 0, so that condition fails,
// and the client logs a warning: use [IfAbsent] for a key that a read did not find.
func IfVersion(version uint64) WriteOption {
	condition := when(&kvpb.Condition{Is: &kvpb.Condition_Version{Version: version}})
	if version != 0 {
		return condition
	}
	return func(o *writeOptions) {
		condition(o)
		o.version0 = true
	}
}

// IfValue applies the write only if the key holds this value.
func IfValue(value []byte) WriteOption {
	return when(&kvpb.Condition{Is: &kvpb.Condition_Value{Value: bytes.Clone(value)}})
}

// ReturnPrevious asks for the record that a Put, Delete or Expire replaces. Any other write refuses it.
func ReturnPrevious() WriteOption {
	return func(o *writeOptions) { o.previous = true }
}

func when(c *kvpb.Condition) WriteOption {
	return func(o *writeOptions) {
		if o.condition != nil && !implies(c, o.condition) {
			o.refusal = refuseConditions
		}
		o.condition = c
	}
}

// implies reports whether the second condition holds whenever the first condition does.
func implies(a, b *kvpb.Condition) bool {
	return proto.Equal(a, b) || (b.GetPresent() && !a.GetAbsent())
}

func gather(options []WriteOption) writeOptions {
	var o writeOptions
	for _, option := range options {
		option(&o)
	}
	return o
}

// Put writes a key. By default the record never expires.
func (c *Client) Put(ctx context.Context, key, value []byte, options ...WriteOption) (Write, error) {
	return c.write(ctx, PutOp(key, value, options...))
}

// Delete removes a key.
func (c *Client) Delete(ctx context.Context, key []byte, options ...WriteOption) (Write, error) {
	return c.write(ctx, DeleteOp(key, options...))
}

// Expire changes a record's expiry. In the result, Write.Applied is false if the key does not exist or a condition
// fails.
func (c *Client) Expire(ctx context.Context, key []byte, options ...WriteOption) (Write, error) {
	return c.write(ctx, ExpireOp(key, options...))
}

// Append atomically appends to a value and returns the new length. A missing key counts as
// empty.
func (c *Client) Append(ctx context.Context, key, value []byte, options ...WriteOption) (Write, error) {
	return c.write(ctx, AppendOp(key, value, options...))
}

// SetRange atomically overwrites a part of a key's value, starting at the given offset. A value that is too short is
// first padded with zero bytes.
func (c *Client) SetRange(ctx context.Context, key []byte, offset uint64, value []byte, options ...WriteOption) (Write, error) {
	return c.write(ctx, SetRangeOp(key, offset, value, options...))
}

// Increment adds to a decimal integer, atomically, and returns the sum. A key
// that does not exist counts as zero.
func (c *Client) Increment(ctx context.Context, key []byte, delta int64) (int64, error) {
	w, err := c.write(ctx, IncrementOp(key, delta))
	return w.Sum, err
}

// IncrementFloat atomically adds a decimal number, such as "-1.5", to the number that a key holds, and returns the
// sum. A key that does not exist counts as zero.
func (c *Client) IncrementFloat(ctx context.Context, key []byte, delta string) (string, error) {
	w, err := c.write(ctx, IncrementFloatOp(key, delta))
	return w.SumText, err
}

func (c *Client) write(ctx context.Context, op Op) (Write, error) {
	if err := c.checkMistakes(op.mistakes); err != nil {
		return Write{}, err
	}
	answer, err := c.do(ctx, op.request(), true)
	if err != nil {
		return Write{}, err
	}
	return writeOf(answerOf(answer)), nil
}
