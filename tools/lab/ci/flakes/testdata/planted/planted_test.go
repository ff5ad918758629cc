// Package planted has a test for each kind of flaw that flakes must find.
package planted

import (
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"testing"
)

func TestIsSound(*testing.T) {}

func TestIsSkipped(t *testing.T) { t.Skip("it never runs") }

func TestNeedsSeveralCores(t *testing.T) {
	if runtime.GOMAXPROCS(0) == 1 {
		t.Error("there is one core")
	}
}

var ran bool

func TestRunsOnlyOnce(t *testing.T) {
	if ran {
		t.Error("it has run before")
	}
	ran = true
}

func TestFailsInAPause(t *testing.T) {
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	<-continued
	t.Error("the process was paused")
}
