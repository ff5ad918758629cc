// Package exit decides the exit code of a miructl command.
//
// A failing command marks its error by wrapping it, for example with Misuse or Negative. Marking does not change the
// message. CodeOf derives the exit code from these marks. It also recognizes the errors of the packages client and
// pdclient. Never mark a nil error, because the result would not be nil.
//
// The package imports no other package of miructl.
package exit

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/internal/level"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/client"
)

// Exit codes, as docs/reference/cli.md lists them. Scripts rely on them.
const (
	CodeOK          = 0
	CodeFailed      = 1   // any failure without a more specific code, such as a missing local file
	CodeUsage       = 2   // the command line is wrong; nothing was done
	CodeRefused     = 3   // the cluster refused the request, which certainly had no effect
	CodeUnknown     = 4   // the command may or may not have had its effect
	CodeUnreachable = 5   // no server answered
	CodeNo          = 6   // a negative answer: no such key, condition does not hold, files differ
	CodeIncomplete  = 7   // the command did only a part of what was asked for
	CodeInterrupted = 130 // SIGINT or SIGTERM
)

// CodeOf returns the exit code for the error of a command that ran with ctx. CodeRefused and CodeUsage promise that
// nothing was changed, so a command that is partly done gets CodeIncomplete instead.
func CodeOf(ctx context.Context, err error) int {
	code := codeOfCause(ctx, err)
	if (code == CodeRefused || code == CodeUsage) && errors.As(err, new(partlyDone)) {
		return CodeIncomplete
	}
	return code
}

func codeOfCause(ctx context.Context, err error) int {
	var wrong misuse
	var no negative
	var down unreachable
	switch {
	case ctx.Err() != nil:
		return CodeInterrupted
	case errors.As(err, new(uncertain)):
		return CodeUnknown
	case errors.As(err, &wrong):
		return CodeUsage
	case errors.As(err, &no):
		return CodeNo
	case errors.As(err, new(incomplete)):
		return CodeIncomplete
	case errors.As(err, &down):
		return CodeUnreachable
	case errors.Is(err, client.ErrRefused), pdclient.Refused(err), errors.As(err, new(refusal)), errors.Is(err, level.ErrBelowFloor):
		return CodeRefused
	case errors.Is(err, client.ErrUnknown):
		return CodeUnknown
	}
	return CodeFailed
}
