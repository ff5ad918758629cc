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
// First, a new leader may not have the stores' reports yet. Its refusals are then only temporary.
//
// Second, a call may run twice. That is harmless for most calls, which only set a value. A call that picks a store or
// removes something first saves its ID and target in etcd. So its retry does not pick a second store, or fail because
// the target is gone.

// deferRefusal turns a refusal into an error that the client retries, while this leader still lacks reports from the
// stores. The missing reports may be the cause of the refusal.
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
