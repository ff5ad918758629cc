package e2e

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/internal/proc"
)

// verifiedLoad is one miruload run --verify that lasts until finish is called.
type verifiedLoad struct {
	*process
	resultFile string
	stopped    bool
}

func (c *cluster) beginVerifiedLoad(flags ...string) *verifiedLoad {
	c.t.Helper()
	return c.beginVerifiedLoadWithin(time.Minute, flags...)
}

// beginVerifiedLoadWithin waits so long for the load to write its keys.
func (c *cluster) beginVerifiedLoadWithin(fillTime time.Duration, flags ...string) *verifiedLoad {
	c.t.Helper()
	dir := c.t.TempDir()
	l := &verifiedLoad{resultFile: filepath.Join(dir, "result.json")}
	l.process = &process{t: c.t, spec: proc.Spec{
		Name: "miruload", Path: built(c.t, "miruload"), Log: filepath.Join(dir, "miruload.log"),
		Args: []string{
			"run", "--verify", "--keep", "--endpoints=" + c.router.addr, "--json=" + l.resultFile,
			"--mix=read=10,update=9,scan=1", "--distribution=uniform", "--keys=200", "--callers=8", "--rate=200",
			"--warmup=0", "--duration=1h", "--timeout=1m",
		},
	}}
	l.spec.Args = append(l.spec.Args, flags...)
	l.start()
	eventually(c.t, fillTime, "the load to begin", func() error {
		if said := proc.Tail(l.spec.Log, 5); !strings.Contains(said, "filled with") {
			return errors.New(said)
		}
		return nil
	})
	// A test that ends early, as after a timeout, must still report the wrong reads.
	c.t.Cleanup(func() {
		if !l.stopped {
			l.stopAndCheckReads()
		}
	})
	return l
}

// finish interrupts the load. No call may have failed and no read may be wrong.
func (l *verifiedLoad) finish() {
	l.t.Helper()
	if how, ended := l.child.Ended(); ended {
		l.t.Fatalf("the load ended early with %s", how)
	}
	result := l.stopAndCheckReads()
	l.t.Logf("miruload: %+v", result)
	if len(result.Errors) > 0 || result.Verify.Reads == 0 {
		l.t.Error("want checked reads and no errors")
	}
}

// verifiedResult is the part of miruload's result that tests use.
type verifiedResult struct {
	Operations int
	Errors     map[string]int
	Verify     struct {
		Reads, Wrong int
		Examples     []string
	}
}

func (l *verifiedLoad) stopAndCheckReads() (result verifiedResult) {
	l.t.Helper()
	l.stopped = true
	proc.Stop(context.Background(), time.Minute, l.child.Running())
	readJSON(l.t, l.resultFile, &result)
	if result.Verify.Wrong > 0 {
		l.t.Errorf("safety violation: %d reads were wrong: %q", result.Verify.Wrong, result.Verify.Examples)
	}
	return result
}
