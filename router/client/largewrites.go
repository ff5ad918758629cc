package client

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

const (
	// writeWindowBytes bounds the bytes of large writes in flight for each router. Without the bound they could reach
	// the 64 MiB at which a router stops reading a stream, and small calls would have to wait too.
	writeWindowBytes = 16 << 20
	// largePauseFactor multiplies the backoff after a router has answered a large write with BUSY. Such retries are
	// expensive, because each attempt sends the whole write again.
	largePauseFactor = 32
)

// enterWindow waits until a large write may be sent.
func (c *Client) enterWindow(ctx context.Context, bytes int, deadline time.Time) (leave func(), _ *Error) {
	leave = c.window.Enter(ctx, int64(bytes), len(c.routers), deadline)
	if leave != nil {
		return leave, nil
	}
	if err := ctx.Err(); err != nil {
		return nil, failure(err, kvpb.Reason_REASON_DEADLINE, "the context ended before the call was sent: %v", err)
	}
	return nil, failure(nil, kvpb.Reason_REASON_BUSY,
		"the write has %d KiB, and waited too long behind other large writes of this client: send fewer at once, or allow more time", bytes>>10)
}
