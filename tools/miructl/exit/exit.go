// Package exit decides the exit code of a command of miructl.
//
// The code that knows why a command has failed marks the error, for example with Misuse or Negative. A mark leaves
// the message as it is. CodeOf turns the marks, and the errors of the cluster's clients, into the exit code.
// Mark only errors that are not nil, because a marked nil is no longer nil.
//
// The package imports no other package of miructl.
package exit

import (
	"context"
	"errors"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/client"
)

// Exit codes, as docs/reference/cli.md lists them. Scripts rely on them.
const (
	CodeOK          = 0
	CodeFailed      = 1   // a fault, or an error of this machine such as a missing file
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
	case errors.Is(err, client.ErrRefused), pdclient.Refused(err), errors.As(err, new(refusal)):
		return CodeRefused
	case errors.Is(err, client.ErrUnknown):
		return CodeUnknown
	}
	return CodeFailed
}
