package pd

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/meta"
)

// A client repeats its call until a leader answers (R79). A call may therefore reach a new leader that still lacks
// the stores' reports, and an earlier attempt may have taken effect. Most calls set a state, and can simply be
// repeated. A call that chooses or removes its target first stores that target in etcd, under the call's ID, so that
// a retry finds the same target.

// deferRefusal turns a refusal into an error that the client retries, while this leader still lacks reports from the
// stores. The missing reports may be the cause of the refusal.
func (t *term) deferRefusal(err error) error {
	if errors.As(err, new(meta.Refusal)) && !t.informed.Load() {
		return client.NotYet("for now, " + err.Error())
	}
	return err
}

// checkRemoval makes a removal safe to retry, and must be called before the removal. If the target exists, it records
// the call in etcd. Otherwise it returns the given refusal, unless an earlier attempt of the same call found the
// target.
func (c *coordinator) checkRemoval(ctx context.Context, exists bool, refusal error) error {
	if exists {
		return c.metaTerm.WriteCallTarget(ctx, client.CallID(ctx), 0)
	}
	if _, repeated, err := c.metaTerm.ReadCallTarget(ctx, client.CallID(ctx)); repeated || err != nil {
		return err
	}
	return refusal
}
