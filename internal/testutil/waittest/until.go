// Package waittest lets tests wait for a condition, or run in virtual time, instead of sleeping.
package waittest

import (
	"errors"
	"testing"
	"time"
)

// timeout is how long a test waits for a condition. It is generous, so that a busy machine does not fail the test.
const timeout = time.Minute

// Until waits until a condition holds, and fails the test if it never does.
func Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	UntilNil(t, what, func() error {
		if !holds() {
			return errors.New("it does not hold")
		}
		return nil
	})
}

// UntilNil waits until the given function returns nil, and fails the test if that never happens.
func UntilNil(t testing.TB, what string, check func() error) {
	t.Helper()
	for began := time.Now(); ; {
		err := check()
		waited := time.Since(began)
		if err == nil {
			return
		}
		if waited > timeout {
			t.Fatalf("%s: still not after %v: %v", what, timeout, err)
		}
		time.Sleep(min(time.Millisecond+waited/16, 10*time.Millisecond))
	}
}
