package transact

import "context"

type freezeKey struct{}

// WithFreeze does for the pages of a scan what [Options.FreezeID] does for other requests.
func WithFreeze(ctx context.Context, id uint64) context.Context {
	if id == 0 {
		return ctx
	}
	return context.WithValue(ctx, freezeKey{}, id)
}

// FreezeOf returns the ID that was passed to WithFreeze, or zero.
func FreezeOf(ctx context.Context) uint64 {
	id, _ := ctx.Value(freezeKey{}).(uint64)
	return id
}
