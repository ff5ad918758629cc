package client

import (
	"cmp"
	"context"
	"math/rand/v2"
	"strconv"
	"time"

	"google.golang.org/grpc/metadata"
)

// This file lets an administrator's call survive a change of the leading placement driver (R79).

// callKey is the metadata key of an ID that all attempts of one call share.
const callKey = "miruvor-call"

func withNewCallID(ctx context.Context) context.Context { return withCallID(ctx, rand.Uint64()) }

func withCallID(ctx context.Context, id uint64) context.Context {
	if id == 0 {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, callKey, strconv.FormatUint(id, 10))
}

// CallID returns the ID of an incoming call, which is the same in all retries of that call. It returns zero if the
// sender has set no ID, or if the ID was lost when the call was forwarded.
func CallID(ctx context.Context) uint64 {
	id, err := strconv.ParseUint(cmp.Or(metadata.ValueFromIncomingContext(ctx, callKey)...), 10, 64)
	if err != nil {
		return 0
	}
	return id
}

// NotYet returns the error with which a new leading driver tells the caller to retry, because the answer depends on
// store reports that have not arrived yet.
func NotYet(why string) error {
	return takingOver.Err("this placement driver has only just begun to lead: " + why)
}

// TakingOver reports whether a call has failed because a new leading driver is not ready to answer it (see NotYet).
func TakingOver(err error) bool { return !Refused(err) && takingOver.Holds(err) }

// SetTimeout sets the timeout of all later calls. Do not call it while another call is running.
//
// If a new leading driver says that it is not ready yet, a call keeps retrying beyond the timeout. Only the call's
// context limits that wait.
func (c *Client) SetTimeout(d time.Duration) { c.timeout = d }

// call makes a unary call to the leader.
func (c *Client) call(ctx context.Context, what string, try attempt) error {
	if c.timeout == 0 {
		return c.repeat(ctx, what, try)
	}
	for {
		bounded, cancel := context.WithTimeout(ctx, c.timeout)
		err := c.repeat(bounded, what, try)
		cancel()
		if !TakingOver(err) || ctx.Err() != nil {
			return err
		}
	}
}
