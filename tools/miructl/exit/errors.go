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

// These types wrap an error. The first two influence miructl's exit code, and the third keeps the error from being
// printed. All have an Unwrap method, so CodeOf can still inspect the wrapped error.
type (
	partlyDone  struct{ error }
	unreachable struct{ error }
	silent      struct{ error }
)

func (p partlyDone) Unwrap() error  { return p.error }
func (u unreachable) Unwrap() error { return u.error }
func (s silent) Unwrap() error      { return s.error }

// Misuse marks an error as a mistake in the command line, which has the exit code CodeUsage.
func Misuse(err error) error { return misuse{err} }

// Negative marks an error that means "no" rather than a failure, such as a key that does not exist. It gets its own
// exit code, CodeNo, so that a shell script can tell the difference.
func Negative(err error) error { return negative{err} }

// Incomplete marks the error of a command that delivers less than it was asked for.
func Incomplete(err error) error { return incomplete{err} }

// Refusal gives an error the exit code CodeRefused. Use it when miructl itself rejects a request, knowing that the
// cluster cannot accept it.
func Refusal(err error) error { return refusal{err} }

// Uncertain marks the error of a command that has sent a write whose outcome is unknown.
func Uncertain(err error) error { return uncertain{err} }

// PartlyDone marks the failure of a command that has already changed the cluster.
func PartlyDone(err error) error { return partlyDone{err} }

// Unreachable marks an error that arose because no server answered.
func Unreachable(err error) error { return unreachable{err} }

// Silent marks an error that is not printed, because the command's output has said everything.
func Silent(err error) error { return silent{err} }

// IsNegative reports whether the error was marked with Negative.
func IsNegative(err error) bool { return errors.As(err, new(negative)) }

// IsUncertain reports whether the error was marked with Uncertain.
func IsUncertain(err error) bool { return errors.As(err, new(uncertain)) }

// IsUnreachable reports whether Unreachable has marked the error.
func IsUnreachable(err error) bool { return errors.As(err, new(unreachable)) }

// IsSilent reports whether the error was marked with Silent.
func IsSilent(err error) bool { return errors.As(err, new(silent)) }

// AfterEffect marks an error with PartlyDone if the command had already changed the cluster, as hadEffect says. The
// mark keeps the exit code from promising that nothing was changed. A nil error stays nil.
func AfterEffect(err error, hadEffect bool) error {
	if err == nil || !hadEffect {
		return err
	}
	return partlyDone{err}
}

// WithUnknown appends a line such as "The outcome of 3 further writes is unknown." to an error. It also gives the
// error the exit code CodeUnknown. If the count is 0, it returns the error unchanged.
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
