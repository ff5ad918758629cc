package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v7"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/proto/pdpb"
)

type attempt func(ctx context.Context, at endpoint) error

type endpoint struct {
	addr string
	conn connection
}

// FollowsLeader is a gRPC metadata key. A driver that does not lead normally forwards a call to the leader. If the
// call has this key, the driver answers with the leader's address instead.
const FollowsLeader = "miruvor-follows-leader"

// stop is one entry in the list of endpoints that a call tries. If "passing" is true, the endpoint is asked to
// forward the call to the leader. The client uses forwarding if it cannot reach the leader directly.
type stop struct {
	addr    string
	passing bool
}

// round tries the endpoints in turn, starting with the last known leader, and follows their redirects. It stops at
// the first success or refusal, or when a new leader answers that it is not ready. If all endpoints fail, the error
// gives the cause for each.
func (c *Client) round(ctx context.Context, try attempt) error {
	queue := c.candidates()
	var failures, foreign []string
	responded := false
	var last error
	for hints := 0; len(queue) > 0 && ctx.Err() == nil; {
		at := queue[0]
		addr := at.addr
		queue = queue[1:]
		err := c.tryAt(ctx, at, try)
		if err == nil || TakingOver(err) {
			c.setLeader(addr)
			return err
		}
		if Refused(err) || errors.Is(err, errClosed) {
			return err
		}
		if isForeign(err) {
			foreign = append(foreign, addr)
		}
		hint := LeaderHint(err)
		if hint != "" && hint != addr && hints < maxHints && !slices.Contains(foreign, hint) {
			hints++
			queue = slices.DeleteFunc(queue, func(s stop) bool { return s.addr == hint })
			queue = slices.Insert(queue, 0, stop{addr: hint}, stop{addr: addr, passing: true})
			continue
		}
		failures = append(failures, addr+": "+dial.Explain(plain(err)))
		last = err
		responded = responded || notLeader(err)
		if errors.As(err, new(broken)) {
			break
		}
	}
	c.setLeader("")
	if c.options.Member == "" && len(queue) == 0 && len(foreign) > 0 && len(foreign) == len(failures) {
		return status.Error(codes.FailedPrecondition, failures[0])
	}
	if err := ctx.Err(); err != nil {
		failures = append(failures, err.Error())
	}
	return roundFailed{errors.New(strings.Join(failures, "; ")), responded, len(foreign) > 0, last}
}

// roundFailed is the error when one pass over the endpoints has ended without success.
type roundFailed struct {
	error
	responded bool  // some drivers answered, but none of them leads
	foreign   bool  // some drivers belong to another cluster
	last      error // the failure at the last endpoint
}

// Answered reports whether the error means that some placement drivers answered, but none of them was the leader.
func Answered(err error) bool {
	var failed roundFailed
	return errors.As(err, &failed) && failed.responded
}

// broken is the error of a stream that broke after it had reached the leader. The remaining endpoints are not tried,
// and the search for the leader starts over.
type broken struct{ error }

func (b broken) Unwrap() error { return b.error }

func (c *Client) tryAt(ctx context.Context, at stop, try attempt) error {
	conn, err := c.conn(at.addr)
	if err != nil {
		return err
	}
	if err := c.awaitConn(ctx, conn); err != nil {
		return err
	}
	if !at.passing {
		ctx = metadata.AppendToOutgoingContext(ctx, FollowsLeader, "yes")
	}
	to := endpoint{at.addr, conn}
	err = c.checkDeclined(at.addr, try(c.caller().Outgoing(ctx), to))
	return c.caller().CheckRefusal(err, func() (*pdpb.DiscoverResponse, error) {
		return c.identify(ctx, to, &pdpb.DiscoverRequest{})
	})
}

// candidates lists the endpoints in the order in which to try them.
func (c *Client) candidates() []stop {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []stop
	if c.leader != "" {
		all = append(all, stop{addr: c.leader})
	}
	for _, addr := range slices.Concat(c.endpoints, c.learned) {
		if !slices.Contains(all, stop{addr: addr}) {
			all = append(all, stop{addr: addr})
		}
	}
	if i := slices.Index(all, stop{addr: c.silent}); i >= 0 && c.silent != c.leader {
		all = append(slices.Delete(all, i, i+1), stop{addr: c.silent})
	}
	return all
}

func (c *Client) setLeader(addr string) {
	c.mu.Lock()
	c.leader = addr
	c.mu.Unlock()
}

// repeat tries all endpoints again and again, until the call succeeds or is refused, or the context ends.
func (c *Client) repeat(ctx context.Context, what string, try attempt) error {
	pause := c.pauses()
	outage := c.outage(what)
	defer outage.forget()
	var last error
	for {
		reached := c.nextReached()
		err := c.round(ctx, func(ctx context.Context, at endpoint) error {
			ctx, cancel := context.WithTimeout(ctx, c.options.CallTimeout)
			defer cancel()
			return try(ctx, at)
		})
		if Refused(err) {
			return refusal{err}
		}
		if err == nil {
			outage.recordSuccess()
			return nil
		}
		if errors.Is(err, errClosed) {
			return err
		}
		if TakingOver(err) {
			err = takingOver.Err(plain(err))
		}
		if ctx.Err() != nil {
			if last == nil {
				last = err
			}
			return fmt.Errorf("%s: no placement driver answered: %w: %w", what, ctx.Err(), last)
		}
		outage.recordFailure(err)
		// Remember this error as the cause to report when ctx ends. The final attempt's own error may say only that
		// the deadline has passed.
		last = err
		backOff(ctx, pause.NextBackOff(), reached)
	}
}

func withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	const timeout = 5 * time.Second
	if _, bounded := ctx.Deadline(); bounded {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, timeout)
}

// runStream keeps a stream to the leading driver open, by running the callback again whenever it returns. The
// callback must call alive() when the leader has answered. runStream returns only when the context ends, the client
// is closed, or the leader refuses permanently.
func (c *Client) runStream(ctx context.Context, what string, stream func(ctx context.Context, at endpoint, alive func()) error) error {
	pause := c.pauses()
	outage := c.outage(what)
	defer outage.forget()
	for {
		reached := c.nextReached()
		err := c.round(ctx, func(ctx context.Context, at endpoint) error {
			var learning sync.WaitGroup
			defer learning.Wait()
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			responded := false
			alive := func() {
				if !responded {
					learning.Go(func() {
						c.discoverLoop(ctx, at)
						cancel()
					})
				}
				responded = true
				pause.Reset()
				outage.recordSuccess()
				c.setLeader(at.addr)
			}
			err := stream(ctx, at, alive)
			if err != nil && responded {
				return broken{err}
			}
			return err
		})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if Refused(err) {
			return fmt.Errorf("%s: %w", what, refusal{err})
		}
		if errors.Is(err, errClosed) {
			return fmt.Errorf("%s: %w", what, err)
		}
		outage.recordFailure(err)
		backOff(ctx, pause.NextBackOff(), reached)
	}
}

func (c *Client) pauses() *backoff.ExponentialBackOff {
	return &backoff.ExponentialBackOff{
		InitialInterval:     firstPause,
		RandomizationFactor: 0.5,
		Multiplier:          1.6,
		MaxInterval:         c.options.MaxBackoff,
	}
}

// backOff pauses for the given duration. The pause is cut short when the channel is closed, for example because
// another call has reached the leader.
func backOff(ctx context.Context, d time.Duration, reached <-chan struct{}) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-reached:
		sleep(ctx, min(d, firstPause))
	case <-ctx.Done():
	}
}

func sleep(ctx context.Context, d time.Duration) { backOff(ctx, d, nil) }

// Refused reports whether the placement driver said no for a reason that
// another attempt will not change, such as a removed store.
func Refused(err error) bool {
	switch status.Code(err) {
	case codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.PermissionDenied,
		codes.Unauthenticated, codes.Unimplemented:
		return true
	case codes.FailedPrecondition:
		return !notLeader(err)
	}
	return false
}

// LeaderHint returns the address of the leader that an error names, if any.
func LeaderHint(err error) string {
	for _, d := range status.Convert(err).Details() {
		if hint, ok := d.(*pdpb.LeaderHint); ok {
			return hint.Addr
		}
	}
	return ""
}

// notLeader reports whether the error comes from a driver that does not lead, whether or not that driver knows the
// leader.
func notLeader(err error) bool {
	for _, d := range status.Convert(err).Details() {
		if _, ok := d.(*pdpb.LeaderHint); ok {
			return true
		}
	}
	return false
}

// refusal wraps the error with which a placement driver has refused a call. Its text omits gRPC's "rpc error: code =
// ..." prefix.
type refusal struct{ error }

func (r refusal) Error() string { return plain(r.error) }

func (r refusal) Unwrap() error { return r.error }

// plain drops gRPC's "rpc error: code = ..." from a message.
func plain(err error) string {
	if b := (broken{}); errors.As(err, &b) {
		err = b.error
	}
	if s, ok := status.FromError(err); ok {
		return s.Message()
	}
	return err.Error()
}
