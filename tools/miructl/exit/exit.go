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
	CodeRefused     = 3   // the cluster refused; surely no effect
	CodeUnknown     = 4   // may or may not have had its effect
	CodeUnreachable = 5   // no server answered
	CodeNo          = 6   // a negative answer: no such key, condition does not hold, files differ
	CodeIncomplete  = 7   // less than was asked for; see Shortfalls and AfterEffect
	CodeInterrupted = 130 // SIGINT or SIGTERM
)

// CodeOf returns the exit code for the error of a command that ran with ctx.
// It never returns a code that promises no effect for a command that is partly done.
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
