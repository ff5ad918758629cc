// Package rerun lets a test of real processes declare that it failed for a reason that a busy
// machine can explain. CI runs a failed test again only after such a declaration, and only if
// tools/lab/ci/testgate lists the test.
package rerun

import "testing"

// Attribute is the key of the test attribute that Fatalf sets.
const Attribute = "rerun"

// Fatalf ends a test whose processes did not start, or did not become ready in time. Do not use it for a wait on
// data: a value that never arrives is a wrong result.
//
// Any message that the test logs afterwards prevents the rerun, because the output of go test does not tell an error
// from a log message. Cleanups write their diagnostics to t.Output instead.
func Fatalf(t testing.TB, format string, args ...any) {
	t.Helper()
	t.Logf(format, args...)
	t.Attr(Attribute, "requested")
	if t.Failed() {
		t.Log("the test had failed before")
	}
	t.FailNow()
}
