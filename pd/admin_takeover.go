package pd

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/meta"
)

// A client repeats its call until a leader answers, so a call may meet a leader that knows little yet,
// and may have taken effect already (R79). Most calls set a state, and can simply be repeated. One that
// chooses or removes its target stores that under the call's ID before it acts.

// deferRefusal makes the caller ask again if a refusal may rest on reports that have not arrived yet.
func (t *term) deferRefusal(err error) error {
	if errors.As(err, new(meta.Refusal)) && !t.informed.Load() {
		return client.NotYet("for now, " + err.Error())
	}
	return err
}

// checkRemoval precedes the removal of something. It returns the refusal if that does not exist,
// unless an earlier attempt of the same call has seen it.
func (c *coordinator) checkRemoval(ctx context.Context, exists bool, refusal error) error {
	if exists {
		return c.metaTerm.WriteCallTarget(ctx, client.CallID(ctx), 0)
	}
	if _, repeated, err := c.metaTerm.ReadCallTarget(ctx, client.CallID(ctx)); repeated || err != nil {
		return err
	}
	return refusal
}
