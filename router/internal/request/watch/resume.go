package watch

import (
	"context"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// resume continues a watch from a resume token. The first message echoes that token, so that the stream begins with a
// token. Without the echo, the client might get several messages of missed changes before any token.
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

// verify waits until the stores confirm that the watch's resume token is still valid. It stops waiting after
// maxVerifyTime.
//
// Call it before the watch sends anything. Over HTTP, an expired token is reported in the status code, which cannot
// change after the first message.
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

// findPresent asks each shard for the position of its latest change. A resumed watch counts as caught up once it has
// reached all those positions (F20). While findPresent waits for the answers, it keeps sending changes to the client,
// so that one unavailable shard does not delay the changes of the others.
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
