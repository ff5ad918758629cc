package launch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// PollInterval is the time between two checks of Await.
const PollInterval = 50 * time.Millisecond

// Await repeats a check until it succeeds or returns a Fatal error. If the timeout passes or ctx
// ends first, Await returns the reason for which the check last failed.
func Await(ctx context.Context, timeout time.Duration, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	poll := time.NewTicker(PollInterval)
	defer poll.Stop()
	var reason error
	for {
		err := check(ctx)
		if err == nil || errors.As(err, new(fatal)) {
			return err
		}
		// Save the error, to report it if time runs out. But do not overwrite a saved error close to the deadline.
		// The last check may have been cut short, and its error would then say only "deadline exceeded".
		if reason == nil || time.Until(deadline) > PollInterval {
			reason = err
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w, after %v", reason, timeout)
		}
	}
}

// Fatal marks an error that waiting cannot mend, such as the exit of a process. Await returns it at once.
func Fatal(err error) error { return fatal{err} }

type fatal struct{ error }

func (f fatal) Unwrap() error { return f.error }

// CheckRegistered fails unless the placement driver knows a store that advertises the given address. If a launcher
// waits for this check before it starts the next store, the n-th store gets the ID n.
func CheckRegistered(ctx context.Context, pd *pdclient.Client, name, addr string) error {
	list, err := pd.ListStores(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(list.Stores, func(s *pdpb.StoreStatus) bool { return s.GetStore().GetAddr() == addr }) {
		return fmt.Errorf("%s has not registered with the placement driver", name)
	}
	return nil
}
