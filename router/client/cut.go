package client

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// ErrCutLost matches the error of a scan whose [Cut] no longer exists. The cut was released or has expired, or one of
// its stores has restarted or is short of disk space. Create another cut and read it from the start.
var ErrCutLost = errors.New("the cut is lost")

// Cut is the state of all keys at one moment. It has every write that was acknowledged before
// CreateCut was called, and each transaction whole or not at all.
type Cut struct {
	// Token identifies the cut in [Range.Cut], [Source.Cut] and [Client.ReleaseCut]. It is valid on every router, and
	// grants no rights.
	Token []byte
	// Time is the moment that the cut captures, by the router's clock.
	Time time.Time
	// Pause is the longest time for which any shard held back writes while the cut was created.
	Pause time.Duration
	// Positions says where the change history of each shard stood at the cut. Only [Client.CreateHeldCut] sets
	// it.
	Positions []*kvpb.CutPosition
}

// CreateCut takes a consistent snapshot of all keys, from which scans can read. It pauses all writes briefly, and
// therefore needs the admin permission on all keys. The router tries for 30 s, or until the deadline of ctx.
//
// The cut takes disk space until [Client.ReleaseCut] is called, or until it has not been scanned for 2 minutes.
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
	return Cut{Token: made.Token, Time: time.UnixMilli(int64(made.TimeMs)), Pause: pause, Positions: made.Positions}, nil
}

// ReleaseCut frees a [Cut]. It needs the admin permission on all keys, and succeeds even if the cut no longer exists.
func (c *Client) ReleaseCut(ctx context.Context, token []byte) error {
	return c.callUnary(ctx, "release_cut", resumable, func(ctx context.Context, router kvpb.KVClient) error {
		_, err := router.ReleaseCut(ctx, &kvpb.ReleaseCutRequest{Token: token})
		return err
	})
}

// callUnary makes a unary gRPC call. If the callback mayRepeat accepts an error, the call is retried on other
// routers, in the same way as a scan.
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
		if !mayRepeat(failed) && !isOldRouter(failed.cause) || !p.mayResume(ctx, failed, attempt) {
			span.fail(failed)
			return failed
		}
	}
}

// isOldRouter reports whether an error means that the router does not know the call. During an upgrade, another
// router may already know it.
func isOldRouter(err error) bool {
	return status.Code(err) == codes.Unimplemented && kvpb.DetailOf(err) == nil
}
