// Package failures has a test for each way to fail. The tests of testgate run them.
package failures

import (
	"fmt"
	"os"
	"testing"

	"github.com/miruvor/miruvor/tools/internal/rerun"
)

func timeOut(t *testing.T) { rerun.Fatalf(t, "the store is not ready") }

func wrongData(t *testing.T) { t.Error("got 1, want 2") }

func TestPasses(*testing.T) {}

func TestSkips(t *testing.T) { t.Skip() }

func TestTimeout(t *testing.T) {
	t.Log("the store starts")
	t.Cleanup(func() { fmt.Fprintln(t.Output(), "the log of the store") })
	timeOut(t)
}

func TestTimeoutInSubtests(t *testing.T) {
	t.Run("a", timeOut)
	t.Run("b", timeOut)
	t.Run("c", func(t *testing.T) { t.Log("passed") })
}

func TestUnlistedTimeout(t *testing.T) { timeOut(t) }

func TestWrongData(t *testing.T) { wrongData(t) }

func TestSilentFailure(t *testing.T) { t.Fail() }

func TestWrongDataBeforeTimeout(t *testing.T) {
	wrongData(t)
	timeOut(t)
}

func TestWrongDataAfterTimeout(t *testing.T) {
	t.Cleanup(func() { wrongData(t) })
	timeOut(t)
}

func TestWrongDataInSibling(t *testing.T) {
	t.Run("a", timeOut)
	t.Run("b", wrongData)
}

func TestWrongDataInParent(t *testing.T) {
	t.Run("a", timeOut)
	wrongData(t)
}

func TestPanicAfterTimeout(t *testing.T) {
	defer func() { panic("broken") }()
	timeOut(t)
}

func TestExit(*testing.T) { os.Exit(1) }
