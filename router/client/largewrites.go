package client

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
)

const (
	// writeWindowBytes is how many bytes of large writes the client may have in flight for each of its routers. At 64
	// MiB, a router would stop reading the client's stream, which would block small calls too. This limit stays well
	// below that.
	writeWindowBytes = 16 << 20
	// largePauseFactor multiplies the backoff after a large write has failed with BUSY. Each retry sends the whole
	// write again, so frequent retries would be expensive.
	largePauseFactor = 32
)

// enterWindow waits until a large write may be sent. The window is the client's limit on the total size of large
// writes in flight. Call the returned function when the write has ended.
func (c *Client) enterWindow(ctx context.Context, bytes int, deadline time.Time) (leave func(), _ *Error) {
	leave = c.window.Enter(ctx, work.Tenant{}, int64(bytes), len(c.routers), deadline)
	if leave != nil {
		return leave, nil
	}
	if err := ctx.Err(); err != nil {
		return nil, failure(err, kvpb.Reason_REASON_DEADLINE, "the context ended before the call was sent: %v", err)
	}
	return nil, failure(nil, kvpb.Reason_REASON_BUSY,
		"the write has %d KiB, and waited too long behind other large writes of this client: send fewer at once, or allow more time", bytes>>10)
}
