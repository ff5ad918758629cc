package watch

import (
	"context"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// resume starts the watch at the positions in a token. It sends that token back as the first message, because the
// missed changes may fill several messages, of which only the last carries a new token.
func (w *watch) resume(token []byte) error {
	marks, d := parseToken(token, &w.issuer, &w.selection)
	if d != nil {
		return kvpb.Error(d)
	}
	if d := w.bind(func([]part) []part { return partsAt(marks, false) }); d != nil {
		return kvpb.Error(d)
	}
	if err := w.verify(); err != nil {
		return err
	}
	w.catchingUp = true
	if err := w.sendEvents(nil, token, false); err != nil {
		return err
	}
	return w.findPresent()
}

// verify waits until the stores have accepted the positions in the resume token. A token that is too old therefore
// fails before the first message, while the error can still be reported as an HTTP status.
func (w *watch) verify() error {
	late := time.After(maxVerifyTime)
	for {
		if _, d := w.catchUp(0); d != nil {
			return kvpb.Error(d)
		}
		w.mu.Lock()
		err, verified := w.err, !slices.ContainsFunc(w.parts, func(p part) bool { return !p.verified })
		w.mu.Unlock()
		if err != nil || verified {
			return err
		}
		select {
		case <-w.wake:
		case <-late:
			return nil
		}
	}
}

// findPresent asks the shards for their current positions, which the watch must reach to have caught up (F20). It
// sends changes meanwhile, so that one unavailable shard does not delay the changes of the other shards.
func (w *watch) findPresent() error {
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	var present []mark
	found := make(chan error, 1)
	go func() {
		var err error
		present, err = w.now(ctx)
		found <- err
	}()
	for {
		if err := w.turns(); err != nil {
			return err
		}
		select {
		case <-w.wake:
		case err := <-found:
			if err != nil {
				return err
			}
			return w.aimAt(present)
		}
	}
}
