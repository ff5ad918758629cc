package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/router/client"
)

// Exit codes, as docs/reference/cli.md lists them. Scripts rely on them.
const (
	codeOK          = 0
	codeFailed      = 1   // a fault, or an error of this machine such as a missing file
	codeUsage       = 2   // the command line is wrong; nothing was done
	codeRefused     = 3   // the cluster refused; surely no effect
	codeUnknown     = 4   // may or may not have had its effect
	codeUnreachable = 5   // no server answered
	codeNo          = 6   // a negative answer: no such key, condition does not hold, files differ
	codeIncomplete  = 7   // less than was asked for; see shortfalls and afterEffect
	codeInterrupted = 130 // SIGINT or SIGTERM
)

// misuse is an invalid argument.
type misuse struct{ error }

// negative is an answer that a script may want to branch on.
type negative struct{ error }

// incomplete means that a command can deliver only less than it was asked for.
type incomplete struct{ error }

// partlyDone is the failure of a command that has changed the cluster before.
type partlyDone struct{ error }

func (p partlyDone) Unwrap() error { return p.error }

// afterEffect marks the error of a command with several steps, if an earlier step has had an effect.
func afterEffect(err error, hadEffect bool) error {
	if err == nil || !hadEffect {
		return err
	}
	return partlyDone{err}
}

// refusal is a request that miructl does not send, because the cluster cannot accept it.
type refusal struct{ error }

// unreachable means that no server answered.
type unreachable struct{ error }

func (u unreachable) Unwrap() error { return u.error }

// uncertain ends a run of many writes of which some have an unknown outcome,
// whatever error stopped it.
type uncertain struct{ error }

// withUnknown adds to an error how many writes have an unknown outcome.
func withUnknown(err error, writes int64) error {
	if writes == 0 {
		return err
	}
	return uncertain{fmt.Errorf("%w\nThe outcome of %s is unknown.", err, plural.Of(writes, "further write"))}
}

// silentError ends with a code alone: the output has said everything.
type silentError struct{ error }

func (s silentError) Unwrap() error { return s.error }

// codeOf never returns a code that promises no effect for a command that is partly done.
func codeOf(ctx context.Context, err error) int {
	code := codeOfCause(ctx, err)
	if (code == codeRefused || code == codeUsage) && errors.As(err, new(partlyDone)) {
		return codeIncomplete
	}
	return code
}

func codeOfCause(ctx context.Context, err error) int {
	var wrong misuse
	var no negative
	var down unreachable
	switch {
	case ctx.Err() != nil:
		return codeInterrupted
	case errors.As(err, new(uncertain)):
		return codeUnknown
	case errors.As(err, &wrong):
		return codeUsage
	case errors.As(err, &no):
		return codeNo
	case errors.As(err, new(incomplete)):
		return codeIncomplete
	case errors.As(err, &down):
		return codeUnreachable
	case errors.Is(err, client.ErrRefused), pdclient.Refused(err), errors.As(err, new(refusal)):
		return codeRefused
	case errors.Is(err, client.ErrUnknown):
		return codeUnknown
	}
	return codeFailed
}
