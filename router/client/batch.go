package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Op is one write of a batch, or one operation of a [Txn]. It has copies of its key and value.
type Op struct {
	write    *kvpb.Write
	get      *kvpb.GetRequest
	mistakes mistakes
}

// The function "copies" clones a key and a value with one allocation, so that the application can reuse its buffers.
// A request must not refer to those buffers, because a canceled call can return while the request is still being
// sent.
func copies(key, value []byte) (k, v []byte) {
	b := append(append(make([]byte, 0, len(key)+len(value)), key...), value...)
	return b[:len(key):len(key)], b[len(key):]
}

// PutOp is [Client.Put] for a batch.
func PutOp(key, value []byte, options ...WriteOption) Op {
	key, value = copies(key, value)
	o := gather(options)
	return o.op(&kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{
		Key: key, Value: value, Condition: o.condition, Expiry: o.expiry, ReturnPrevious: o.previous,
	}}})
}

// DeleteOp is [Client.Delete] for a batch.
func DeleteOp(key []byte, options ...WriteOption) Op {
	key = bytes.Clone(key)
	o := gather(options)
	return o.op(&kvpb.Write{Is: &kvpb.Write_Delete{Delete: &kvpb.DeleteRequest{
		Key: key, Condition: o.condition, ReturnPrevious: o.previous,
	}}})
}

// ExpireOp is [Client.Expire] for a batch.
func ExpireOp(key []byte, options ...WriteOption) Op {
	key = bytes.Clone(key)
	o := gather(options)
	if o.expiry == nil {
		Never()(&o)
	}
	return o.op(&kvpb.Write{Is: &kvpb.Write_Expire{Expire: &kvpb.ExpireRequest{
		Key: key, Condition: o.condition, Expiry: o.expiry, When: o.when, ReturnPrevious: o.previous,
	}}})
}

// AppendOp is [Client.Append] for a batch.
func AppendOp(key, value []byte, options ...WriteOption) Op {
	key, value = copies(key, value)
	o := gather(options)
	return o.op(&kvpb.Write{Is: &kvpb.Write_Append{Append: &kvpb.AppendRequest{Key: key, Value: value, Condition: o.condition}}})
}

// SetRangeOp is [Client.SetRange] for a batch.
func SetRangeOp(key []byte, offset uint64, value []byte, options ...WriteOption) Op {
	key, value = copies(key, value)
	o := gather(options)
	return o.op(&kvpb.Write{Is: &kvpb.Write_SetRange{SetRange: &kvpb.SetRangeRequest{
		Key: key, Offset: offset, Value: value, Condition: o.condition,
	}}})
}

// IncrementOp is [Client.Increment] for a batch.
func IncrementOp(key []byte, delta int64, options ...WriteOption) Op {
	key = bytes.Clone(key)
	o := gather(options)
	return o.op(&kvpb.Write{Is: &kvpb.Write_Increment{Increment: &kvpb.IncrementRequest{Key: key, Delta: delta, Condition: o.condition}}})
}

// IncrementFloatOp is [Client.IncrementFloat] for a batch.
func IncrementFloatOp(key []byte, delta string, options ...WriteOption) Op {
	key = bytes.Clone(key)
	o := gather(options)
	return o.op(&kvpb.Write{Is: &kvpb.Write_IncrementFloat{IncrementFloat: &kvpb.IncrementFloatRequest{
		Key: key, Delta: delta, Condition: o.condition,
	}}})
}

// Outcome is the result of one write in a batch.
type Outcome struct {
	Write
	Err error
}

// BatchWrite applies the given writes, and returns one outcome for each. Writes to the same shard are sent together
// and applied in order. The batch is not atomic: if a write fails, the error is [ErrPartial], and the outcomes say which
// writes took effect. A condition that does not hold is no error.
func (c *Client) BatchWrite(ctx context.Context, ops ...Op) ([]Outcome, error) {
	outcomes, _, err := c.batch(ctx, ops, false)
	if err != nil {
		return nil, err
	}
	return outcomes, batchError(outcomes)
}

// batchError returns [ErrPartial] if a write of a batch has failed.
func batchError(outcomes []Outcome) error {
	for i, o := range outcomes {
		if e, ok := errors.AsType[*Error](o.Err); ok {
			return partial(e, "write %d of the batch has failed, and the outcomes say which others took effect", i)
		}
	}
	return nil
}

// Atomically applies all the given writes or none. The keys may be in different shards, as in a [Txn]. If a condition
// does not hold, the result "applied" is false. If a write is refused, such as an increment of a text, that is the
// error. In both cases the outcomes say which write it was.
func (c *Client) Atomically(ctx context.Context, ops ...Op) (outcomes []Outcome, applied bool, err error) {
	outcomes, applied, err = c.batch(ctx, ops, true)
	for _, o := range outcomes {
		err = cmp.Or(err, o.Err)
	}
	return outcomes, applied, err
}

// batch sends a batch of writes. Unless the batch is atomic, it then retries the temporarily refused writes until the
// deadline. It does not resend the other writes, because their shards may have applied them.
func (c *Client) batch(ctx context.Context, ops []Op, atomic bool) ([]Outcome, bool, error) {
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.options.Timeout)
		defer cancel()
	}
	outcomes, applied, err := c.sendBatch(ctx, ops, atomic)
	deadline, _ := ctx.Deadline()
	for attempt := 0; err == nil && !atomic; attempt++ {
		left, places := c.refusedForNow(ops, outcomes)
		if len(left) == 0 || !backOff(ctx, attempt, deadline) {
			break
		}
		later, _, failed := c.sendBatch(ctx, left, false)
		for i, place := range places {
			if failed != nil {
				outcomes[place].Err = failed
				continue
			}
			outcomes[place] = later[i]
		}
	}
	return outcomes, applied, err
}

// refusedForNow returns the writes of a batch that were refused but may be retried, and their indexes in the batch.
func (c *Client) refusedForNow(ops []Op, outcomes []Outcome) (left []Op, places []int) {
	for i := range outcomes {
		var e *Error
		if !errors.As(outcomes[i].Err, &e) {
			continue
		}
		c.syncClock(e)
		if e.Kind != kvpb.Kind_KIND_REFUSED || !retryable(e, true, c.session != nil) {
			continue
		}
		left = append(left, ops[i])
		places = append(places, i)
	}
	return left, places
}

func (c *Client) sendBatch(ctx context.Context, ops []Op, atomic bool) ([]Outcome, bool, error) {
	r, err := c.batchRequest(ops)
	if err != nil {
		return nil, false, err
	}
	r.Atomic = atomic
	answer, err := c.do(ctx, &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: r}}, true)
	if err != nil {
		return nil, false, err
	}
	return outcomesOf(answer.GetBatchWrite()), answer.GetBatchWrite().GetApplied(), nil
}

func (c *Client) batchRequest(ops []Op) (*kvpb.BatchWriteRequest, error) {
	r := &kvpb.BatchWriteRequest{Writes: make([]*kvpb.Write, len(ops))}
	for i, op := range ops {
		if !op.isWrite() {
			return nil, failure(nil, kvpb.Reason_REASON_INVALID_ARGUMENT, "operation %d is a GetOp, and a batch only writes: use Txn", i)
		}
		if err := c.checkMistakes(op.mistakes); err != nil {
			return nil, err
		}
		r.Writes[i] = op.write
	}
	return r, nil
}

func outcomesOf(got *kvpb.BatchWriteResponse) []Outcome {
	outcomes := make([]Outcome, len(got.GetAnswers()))
	for i, a := range got.GetAnswers() {
		if d := a.GetError(); d != nil {
			outcomes[i].Err = fromDetail(d)
			continue
		}
		outcomes[i].Write = writeOf(a)
	}
	return outcomes
}

// overrideRefusals corrects the response to a retried batch. e is the "outcome unknown" error of an earlier attempt,
// which may have applied the writes. A refusal in the retry would wrongly tell the caller that a write had no effect.
// So each such refusal is replaced by e.
func (e *Error) overrideRefusals(answer *kvpb.Response) {
	for _, a := range answer.GetBatchWrite().GetAnswers() {
		if d := a.GetError(); d.GetKind() == kvpb.Kind_KIND_REFUSED && !d.IsOutcome() {
			d.Kind = e.Kind
			d.Reason = e.Reason
			d.Message = e.Message
		}
	}
}
