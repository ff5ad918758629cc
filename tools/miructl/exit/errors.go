package exit

import (
	"context"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/text/plural"
)

// These wrappers mark an error with an exit code. They have no Unwrap method, so errors.Is and errors.As do not see
// the wrapped error. The wrapped error therefore cannot change the exit code.
type (
	misuse     struct{ error }
	negative   struct{ error }
	incomplete struct{ error }
	refusal    struct{ error }
	uncertain  struct{ error }
)

// These wrappers have an Unwrap method, so the wrapped error can still decide the exit code.
type (
	partlyDone  struct{ error }
	unreachable struct{ error }
	silent      struct{ error }
)

func (p partlyDone) Unwrap() error  { return p.error }
func (u unreachable) Unwrap() error { return u.error }
func (s silent) Unwrap() error      { return s.error }

// Misuse marks an invalid argument.
func Misuse(err error) error { return misuse{err} }

// Negative marks a negative answer, on which a script may want to branch.
func Negative(err error) error { return negative{err} }

// Incomplete marks the error of a command that delivers less than it was asked for.
func Incomplete(err error) error { return incomplete{err} }

// Refusal marks a request that miructl does not send, because the cluster cannot accept it.
func Refusal(err error) error { return refusal{err} }

// Uncertain marks the error of a command that has sent a write whose outcome is unknown.
func Uncertain(err error) error { return uncertain{err} }

// PartlyDone marks the failure of a command that has already changed the cluster.
func PartlyDone(err error) error { return partlyDone{err} }

// Unreachable marks an error that arose because no server answered.
func Unreachable(err error) error { return unreachable{err} }

// Silent marks an error that is not printed, because the command's output has said everything.
func Silent(err error) error { return silent{err} }

// IsNegative reports whether Negative has marked the error.
func IsNegative(err error) bool { return errors.As(err, new(negative)) }

// IsUncertain reports whether Uncertain has marked the error.
func IsUncertain(err error) bool { return errors.As(err, new(uncertain)) }

// IsUnreachable reports whether Unreachable has marked the error.
func IsUnreachable(err error) bool { return errors.As(err, new(unreachable)) }

// IsSilent reports whether Silent has marked the error.
func IsSilent(err error) bool { return errors.As(err, new(silent)) }

// AfterEffect marks an error as PartlyDone does, but only if the argument hadEffect says that an earlier step of the
// command has changed the cluster. A nil error stays nil.
func AfterEffect(err error, hadEffect bool) error {
	if err == nil || !hadEffect {
		return err
	}
	return partlyDone{err}
}

// WithUnknown adds the number of writes with an unknown outcome to an error's text, and marks the error as Uncertain
// does. If that number is zero, the error is returned unchanged.
func WithUnknown(err error, writes int64) error {
	if writes == 0 {
		return err
	}
	return uncertain{fmt.Errorf("%w\nThe outcome of %s is unknown.", err, plural.Of(writes, "further write"))}
}

var errInterrupted = errors.New("interrupted")

// CauseOfStop replaces an error with the error "interrupted" if ctx has ended. The error of whichever call was
// cancelled would only confuse the user.
func CauseOfStop(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return errInterrupted
	}
	return err
}
