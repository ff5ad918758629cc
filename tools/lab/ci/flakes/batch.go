package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/tools/lab/ci/testevents"
)

// batch is the work of one test process: some tests of a package, each of which it runs "repeats" times.
type batch struct {
	binary  *binary
	tests   []*test
	repeats int
	// cores is the value of GOMAXPROCS.
	cores int
}

// batchResult is what a test process did.
type batchResult struct {
	testevents.Package
	cpu time.Duration
	// log has the command and all its output.
	log []byte
}

// runner runs batches.
type runner struct {
	// test2json is the program of Go that turns the output of a test binary into events.
	test2json    string
	longestPause time.Duration
}

func (r runner) run(ctx context.Context, b batch) (*batchResult, error) {
	// The process gets a directory of its own, because one that crashes does not remove its files.
	tmp, err := os.MkdirTemp("", "flakes")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(tmp)

	var names []string
	for _, t := range b.tests {
		names = append(names, t.name)
	}
	ctx, cancel := context.WithTimeout(ctx, hangTime+time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, b.binary.path, "-test.v=test2json", "-test.short", "-test.paniconexit0", "-test.parallel=8",
		"-test.shuffle=on", fmt.Sprint("-test.count=", b.repeats), fmt.Sprint("-test.timeout=", hangTime), "-test.run=^("+strings.Join(names, "|")+")$")
	var text bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = b.binary.dir, append(testEnvironment(b.cores), "TMPDIR="+tmp), &text, &text
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Minute
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	ended, paused := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(paused)
		r.pauseUntil(ended, cmd.Process.Pid)
	}()
	exit := cmd.Wait()
	close(ended)
	<-paused
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil, ctx.Err()
	}

	result := &batchResult{
		cpu: cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(),
		log: fmt.Appendf(nil, "GOMAXPROCS=%d %s\n%s\n%v\n", b.cores, cmd, bytes.ReplaceAll(text.Bytes(), []byte{0x16}, nil), cmd.ProcessState),
	}
	convert := exec.CommandContext(context.WithoutCancel(ctx), r.test2json, "-t", "-p", b.binary.name)
	convert.Stdin = &text
	events, err := convert.Output()
	for line := range bytes.Lines(events) {
		if e, ok := testevents.Parse(line); ok {
			result.Add(e)
		}
	}
	if exit != nil { // The check for leaked goroutines fails a process after it has printed "PASS".
		result.Outcome = testevents.Fail
	}
	return result, err
}

// pauseUntil stops and continues a group of processes, as a busy or virtual machine does. Every order of magnitude of
// the pauses is equally likely. The group runs for about as long as it is stopped.
func (r runner) pauseUntil(ended <-chan struct{}, group int) {
	if r.longestPause == 0 {
		return
	}
	wait := func() bool {
		select {
		case <-time.After(time.Duration(float64(r.longestPause) / math.Pow(1000, rand.Float64()))):
			return true
		case <-ended:
			return false
		}
	}
	for wait() {
		// An error only means that the processes have ended.
		_ = syscall.Kill(-group, syscall.SIGSTOP)
		wait()
		_ = syscall.Kill(-group, syscall.SIGCONT)
	}
}
