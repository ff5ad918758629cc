// Package rerun lets a failed test ask CI to run it again. It is for tests whose real processes may start too slowly
// on a busy machine. CI reruns a test only if the test has asked, and is listed in tools/lab/ci/testgate.
package rerun

import "testing"

// Attribute is the name of the test attribute (see testing.T.Attr) with which Fatalf asks CI for a rerun.
const Attribute = "rerun"

// Fatalf fails a test, and asks CI to run it again. Use it if the test's processes did not start, or did not become
// ready in time. Do not use it if expected data never arrives, because that is a wrong result.
//
// Any later call of t.Log cancels the rerun, because CI cannot tell its output from that of t.Error. Cleanup
// functions should therefore write their diagnostics to t.Output.
func Fatalf(t testing.TB, format string, args ...any) {
	t.Helper()
	t.Logf(format, args...)
	t.Attr(Attribute, "requested")
	if t.Failed() {
		t.Log("the test had failed before")
	}
	t.FailNow()
}
