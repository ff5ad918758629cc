package pd

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/meta"
)

// This file makes administrative calls safe across a change of the leading driver (R79). Clients retry until a leader
// answers, which causes two problems.
//
// First, a new leader may refuse a call only because the stores have not reported yet. So it marks its refusals as
// temporary.
//
// Second, a call may run twice. That is harmless for most calls, which only set a value. But a repeated move could
// pick a second store, and a repeated removal would fail. So before such a call acts, it saves its ID and target in
// etcd, where the retry finds them.

// deferRefusal turns a refusal into a retryable error if this driver has only just become leader. Such a driver still
// lacks the stores' reports, and may have refused for that reason alone.
func (t *term) deferRefusal(err error) error {
	if errors.As(err, new(meta.Refusal)) && !t.informed.Load() {
		return client.NotYet("for now, " + err.Error())
	}
	return err
}

// checkRemoval makes it safe to retry a call that removes something, such as a backup's report. It must run before
// the removal. If the item exists, checkRemoval notes the call's ID in etcd. If the item is gone and the ID is noted,
// the call is a retry, and the result is nil. Otherwise the result is the given refusal.
func (c *coordinator) checkRemoval(ctx context.Context, exists bool, refusal error) error {
	if exists {
		return c.metaTerm.WriteCallTarget(ctx, client.CallID(ctx), 0)
	}
	if _, repeated, err := c.metaTerm.ReadCallTarget(ctx, client.CallID(ctx)); repeated || err != nil {
		return err
	}
	return refusal
}
