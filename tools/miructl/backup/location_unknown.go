package backup

import (
	"context"
	"errors"
	"sync/atomic"
)

var errUnknownOutcome = errors.New("a request got no answer, and could still replace or remove a later file of the same name")

// unknownOutcomes records whether a write or a removal may still take effect, although its call has returned. The name
// of that file must not be used for other content (B38).
type unknownOutcomes struct{ seen atomic.Bool }

type unknownOutcomesKey struct{}

// watch returns a context for the calls that u is to cover.
func (u *unknownOutcomes) watch(ctx context.Context) context.Context {
	return context.WithValue(ctx, unknownOutcomesKey{}, u)
}

// NoteUnknownOutcome is how a [Location] tells that it has given up a request which may still write or remove a file.
// The context is that of the call. It must do so also if it then repeats the request with success.
func NoteUnknownOutcome(ctx context.Context) {
	if u, watched := ctx.Value(unknownOutcomesKey{}).(*unknownOutcomes); watched {
		u.seen.Store(true)
	}
}
