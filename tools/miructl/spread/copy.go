package spread

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/delta"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

var (
	errStartOver = errors.New("the copy must start over")
	errTooLarge  = errors.New("a collection is too large for its shard's rate of writes")
)

// copier copies the old prefix to the new one, in rounds (G4).
//
// Between two rounds, each key below "next" is in the copy as it was at the cut of "position", and the copy has no other
// keys. A round that fails leaves both fields as they are, and may have written the states of its own cut:
//
//   - A key below "next" has then changed since "position", so the next round writes it again. An edit no longer fits it.
//   - The other keys are deleted before the next round goes on.
type copier struct {
	*attempt
	roundTime func() time.Duration
	pace      *bulk.Pacer
	meter     *meter

	// first is the answer to the gate before the first write.
	first    *kvpb.SetGateResponse
	position []*kvpb.CutPosition
	next     []byte
	// copied is what the meter showed for the keys below "next".
	copied size
	// complete says that "next" is above all keys, present and future.
	complete bool
	failed   bool
	// touched holds the changed collections of the rounds since "position".
	touched map[string]bool
	slow    slowKeys

	// took is the time that the last round needed for the changes.
	took time.Duration
	// slowKey is the collection that has held that round up, for slowFor.
	slowKey string
	slowFor time.Duration
}

// reset deletes what earlier runs have copied.
func (c *copier) reset(ctx context.Context) error {
	r := c.NextGate(c.newPrefix, loading)
	set, err := c.SetGate(ctx, r, nil)
	if err != nil {
		return err
	}
	c.first, c.next, c.touched = set, c.oldPrefix, map[string]bool{}
	_, err = c.kv().DeleteGated(ctx, r.Gate, nil, nil)
	return err
}

// setIntactGate sets a gate of the new prefix, and fails if a shard may have lost a part of the copy (G6).
func (c *copier) setIntactGate(ctx context.Context, r *kvpb.SetGateRequest) (*kvpb.SetGateResponse, error) {
	set, err := c.SetGate(ctx, r, c.first)
	if errors.Is(err, admin.ErrLostWrites) {
		return nil, fmt.Errorf("%w, because %w", errStartOver, err)
	}
	return set, err
}

// round brings the copy to the state of a new cut, and extends it.
func (c *copier) round(ctx context.Context, urgent bool) error {
	cut, err := c.kv().CreateShardCut(ctx, c.oldPrefix, urgent)
	if err != nil {
		return fmt.Errorf("make a cut: %w", err)
	}
	defer c.release(ctx, cut)
	if len(cut.Positions) != 1 {
		return fmt.Errorf("the cut of one shard has %d positions", len(cut.Positions))
	}
	r := c.NextGate(c.newPrefix, loading)
	r.VersionFloor = cut.Positions[0].Position.GetVersion()
	if _, err := c.setIntactGate(ctx, r); err != nil {
		return err
	}
	if c.failed && !c.complete {
		if _, err := c.kv().DeleteGated(ctx, r.Gate, keyspace.InOtherLayout(c.next), nil); err != nil {
			return err
		}
	}
	w := newWriter(ctx, gatedShards{c.kv().StandbyWriter(r.Gate.Epoch), c.kv(), cut}, c.pace, &c.slow, c.meter)
	c.meter.set(c.copied)
	w.clientsWait = urgent
	c.failed = true
	next, err := c.read(w, cut)
	if err = w.finish(err); errors.Is(err, client.ErrHistoryGone) {
		return c.explainOverflow(err)
	}
	if err != nil {
		return err
	}
	c.position, c.next, c.complete, c.failed = cut.Positions, next, next == nil, false
	clear(c.touched)
	c.took = time.Since(w.began)
	c.slowKey, c.slowFor = w.slowNow.slowest()
	c.copied = c.meter.done()
	return nil
}

// explainOverflow gives up if a collection has held up the round before, because every new start would copy it again.
func (c *copier) explainOverflow(err error) error {
	const remedy = "choose a time with fewer writes, or leave other namespaces' writes behind with miructl namespace isolate"
	if c.slowFor > 0 {
		return fmt.Errorf("%w: key %.80q took %v to copy, and %w; split that key, %s", errTooLarge, c.slowKey, c.slowFor, err, remedy)
	}
	return fmt.Errorf("%w, because %w; %s", errStartOver, err, remedy)
}

// read passes the changes and further keys to the writer. The two never share a key, so their writes need no order. The
// result is the new value of c.next, or nil at the end.
func (c *copier) read(w *writer, cut client.Cut) (next []byte, err error) {
	if err := c.readChanges(w, cut); err != nil || c.complete {
		return nil, err
	}
	w.endChanges()
	until := time.Now().Add(c.roundTime())
	rest := client.Range{Start: c.next, End: kvpb.PrefixEnd(c.oldPrefix), Cut: cut.Token, WithTypes: true, WithPieces: true}
	hasOne := false
	for record, err := range c.kv().Scan(w.ctx, rest) {
		if err = cmp.Or(err, w.ctx.Err()); err != nil {
			return nil, err
		}
		if hasOne && !time.Now().Before(until) {
			return bytes.Clone(record.Key), nil
		}
		w.add(record)
		hasOne = true
	}
	return nil, nil
}

func (c *copier) readChanges(w *writer, cut client.Cut) error {
	if c.position == nil {
		return nil
	}
	spans, err := delta.Spans(c.position, cut.Positions)
	if err != nil || len(spans) == 0 {
		return err
	}
	span, hash := spans[0], uint32(partition.Of(c.oldPrefix))
	span.Next.Range = &metapb.HashRange{First: hash, Last: hash}
	for span.Next != nil {
		page, err := c.kv().CutChanges(w.ctx, cut.Token, span.Next)
		if err == nil {
			err = span.Accept(page)
		}
		if err != nil {
			return err
		}
		for _, r := range page.Records {
			if !bytes.HasPrefix(r.Key, c.oldPrefix) || (!c.complete && bytes.Compare(r.Key, c.next) >= 0) {
				continue
			}
			if c.touched[string(r.Key)] {
				r.Edit = nil
			}
			if r.Type != kvpb.ValueType_VALUE_TYPE_STRING {
				c.touched[string(r.Key)] = true
			}
			if err := w.addChanged(r); err != nil {
				return err
			}
		}
	}
	return nil
}
