package backup

import (
	"context"
	"time"
)

type workKey struct{}

// beginWork marks the context of a full backup, a restore or a verification, whose progress a failure would lose. An
// earlier mark stays.
func beginWork(ctx context.Context) context.Context {
	if _, marked := WorkBegan(ctx); marked {
		return ctx
	}
	return context.WithValue(ctx, workKey{}, time.Now())
}

// WorkBegan returns the start of the work that would be lost if a request with this context failed. A [Location]
// derives its patience from it. Requests that are cheap to repeat, such as those of a delta, belong to no work.
func WorkBegan(ctx context.Context) (began time.Time, found bool) {
	began, found = ctx.Value(workKey{}).(time.Time)
	return began, found
}
