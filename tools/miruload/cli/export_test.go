package cli

import (
	"context"
	"io"
)

// RunWithoutSignals is [Run] for virtual time, in which signals cannot be handled.
func RunWithoutSignals(ctx context.Context, args []string, out, errOut io.Writer) int {
	unchanged := func(ctx context.Context) (context.Context, func()) { return ctx, func() {} }
	return execute(ctx, unchanged, args, out, errOut)
}
