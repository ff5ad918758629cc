package client

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// ErrCutLost means that a [Cut], a consistent snapshot, no longer exists. The cut may have been released or have
// expired. A store also drops its part of a cut when it restarts or runs short of disk space, and the part counts
// as lost once the store has been unreachable for a minute. Create another cut and read it from the start.
var ErrCutLost = errors.New("the cut is lost")

// Cut is a consistent snapshot of all keys. It includes every write that was acknowledged before CreateCut was
// called, and never includes only part of a transaction.
type Cut struct {
	// Token identifies this snapshot in [Range.Cut], [Source.Cut] and [Client.ReleaseCut]. It is valid on every
	// router. It is not a credential, and grants no permissions.
	Token []byte
	// Time is when this snapshot was taken, by the router's clock.
	Time time.Time
	// Pause is the longest time for which any shard held back writes while this snapshot was taken.
	Pause time.Duration
	// Positions marks how far each shard's history of changes had got when this snapshot was taken. Pass a position
	// to [Client.CutChanges] to get that shard's later changes. Only [Client.CreateHeldCut] sets this field.
	Positions []*kvpb.CutPosition
	// Gates lists the prefixes that did not serve at this moment, for example because their namespace was being spread.
	Gates []*kvpb.Gate
}

// CreateCut takes a cut: a consistent snapshot of all keys, from which scans and dumps can read. It pauses all writes
// briefly, and needs the read permission on all keys. The router gives up after 30 s or at the deadline of
// ctx, whichever comes first.
//
// The cut uses disk space until [Client.ReleaseCut] is called. It expires if it is not read for 2 minutes.
func (c *Client) CreateCut(ctx context.Context) (Cut, error) {
	return c.createCut(ctx, &kvpb.CreateCutRequest{})
}

func (c *Client) createCut(ctx context.Context, request *kvpb.CreateCutRequest) (Cut, error) {
	var made *kvpb.CreateCutResponse
	err := c.callUnary(ctx, "create_cut", resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
		made, err = router.CreateCut(ctx, request)
		return err
	})
	if err != nil {
		return Cut{}, err
	}
	pause := time.Duration(made.PauseMs) * time.Millisecond
	return Cut{Token: made.Token, Time: time.UnixMilli(int64(made.TimeMs)), Pause: pause, Positions: made.Positions, Gates: made.Gates}, nil
}

// scanCut reads a simplified range from r.Cut.
func (c *Client) scanCut(ctx context.Context, r Range) iter.Seq2[Record, error] {
	open := func(ctx context.Context, router kvpb.KVClient, request *kvpb.ScanRequest) (kvpb.KV_ScanClient, error) {
		return router.ScanCut(ctx, &kvpb.ScanCutRequest{Token: r.Cut, Scan: request})
	}
	// A cut has no get. The first record of the range needs a page from each of its shards.
	first := r
	first.Limit, first.KeysOnly, first.WithPieces, first.WithTypes = 1, true, false, true
	renew := func(ctx context.Context, _ []byte) {
		c.scan(ctx, first, open)(func(Record, error) bool { return false })
	}
	return renewing(ctx, c.scan(ctx, r, open), renewCutEvery, renew)
}

// ReleaseCut frees a snapshot that [Client.CreateCut] has taken. It needs the read permission on all keys, and
// succeeds even if the snapshot no longer exists.
func (c *Client) ReleaseCut(ctx context.Context, token []byte) error {
	return c.callUnary(ctx, "release_cut", resumable, func(ctx context.Context, router kvpb.KVClient) error {
		_, err := router.ReleaseCut(ctx, &kvpb.ReleaseCutRequest{Token: token})
		return err
	})
}

// callUnary makes a unary gRPC call. It retries the call on other routers if the callback mayRepeat returns true for
// the error.
func (c *Client) callUnary(ctx context.Context, operation string, mayRepeat func(*Error) bool, call func(context.Context, kvpb.KVClient) error) error {
	span := startSpan(ctx, operation)
	defer span.end()
	ctx = span.outgoing(ctx)
	p := c.watchdog()
	for attempt := 0; ; attempt++ {
		if c.closed.Load() {
			span.fail(closedClient())
			return closedClient()
		}
		err := p.try(ctx, call)
		if err == nil {
			return nil
		}
		failed := p.attemptFailed(ctx, err)
		if !mayRepeat(failed) || !p.mayResume(ctx, failed, attempt) {
			span.fail(failed)
			return failed
		}
	}
}
