package client

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// RouterState is a function that returns a router's current state, in a newly allocated message. The router closes
// the returned channel when it wants the next report sent early.
type RouterState func() (*pdpb.RouterState, <-chan struct{})

// AttachRouter keeps a router registered with the placement driver until ctx ends, so that Discover responses list
// the router.
func (c *Client) AttachRouter(ctx context.Context, self *pdpb.RouterReport) error {
	return c.ReportRouter(ctx, self, nil)
}

// ReportRouter keeps a router registered with the placement driver, and regularly reports the router's state. When
// the context ends, it tells the driver that the router is stopping.
func (c *Client) ReportRouter(ctx context.Context, self *pdpb.RouterReport, state RouterState) error {
	return c.runStream(ctx, "attach router", func(attempt context.Context, at endpoint, alive func()) error {
		lingering, cancel := linger(attempt, announceTimeout)
		defer cancel()
		stream, err := pdpb.NewPDClient(at.conn).AttachRouter(lingering)
		if err != nil {
			return err
		}
		// A failed Send says only that the stream is broken; Recv says why.
		_ = stream.Send(self)
		if _, err := stream.Recv(); err != nil {
			return err
		}
		alive()
		ended := make(chan error, 1)
		go func() { ended <- discardAcks(stream) }()
		if state != nil {
			return c.sendStates(ctx, stream, self, state, ended)
		}
		defer context.AfterFunc(attempt, cancel)()
		return <-ended
	})
}

func linger(parent context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	context.AfterFunc(parent, func() { time.AfterFunc(d, cancel) })
	return ctx, cancel
}

func discardAcks(stream pdpb.PD_AttachRouterClient) error {
	for {
		if _, err := stream.Recv(); err != nil {
			return err
		}
	}
}

// sendStates sends the router's state until the stream ends, and returns the reason for that end.
func (c *Client) sendStates(ctx context.Context, stream pdpb.PD_AttachRouterClient, self *pdpb.RouterReport, state RouterState, ended <-chan error) error {
	for tick := time.Tick(routerReportInterval); ; {
		current, changed := state()
		current.Stopping = ctx.Err() != nil
		current.Refusal = c.policy.lastRefusal()
		report := proto.CloneOf(self)
		report.State = current
		if err := stream.Send(report); err != nil || current.Stopping {
			return <-ended
		}
		select {
		case <-tick:
		case <-changed:
		case <-ctx.Done():
		case err := <-ended:
			return err
		}
	}
}
