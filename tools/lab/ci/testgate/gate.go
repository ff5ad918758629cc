package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// exitFinal is the exit code that prevents a rerun, because gotestsum reruns tests only after exit code 1.
const exitFinal = 3

// run executes go test and returns its exit code. CI may rerun certain tests that failed only because their processes
// were slow or did not start. For any other failure, run also returns an error, which prevents the rerun.
func run(report string, args []string, out io.Writer) (int, error) {
	args, rerun := forRerun(args)
	var events bytes.Buffer
	cmd := exec.CommandContext(context.Background(), "go", append([]string{"test", "-json"}, args...)...)
	cmd.Stdout, cmd.Stderr = io.MultiWriter(out, &events), os.Stderr
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return exit.ExitCode(), parseResults(events.Bytes()).finalFailures(repeatable)
	}
	if err != nil || rerun == "" {
		return 0, err
	}
	if parseResults(events.Bytes()).anySkipped() {
		return 0, fmt.Errorf("%s has failed, and its second run skipped a test", rerun)
	}
	f, err := os.OpenFile(report, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	_, err = fmt.Fprintln(f, "FLAKY:", rerun)
	return 0, errors.Join(err, f.Close())
}

// forRerun checks whether gotestsum is rerunning a failed test, in which case the arguments end with "-test.run=TEST
// PACKAGE". If so, it removes all other packages from the arguments, and returns the test's name too. Otherwise it
// returns the arguments unchanged, and an empty name.
func forRerun(args []string) (_ []string, name string) {
	n := len(args) - 2
	if n < 0 || !strings.HasPrefix(args[n], "-test.run=") {
		return args, ""
	}
	flags := slices.DeleteFunc(slices.Clone(args[:n]), func(arg string) bool { return strings.HasPrefix(arg, "./") })
	test := strings.Trim(strings.TrimPrefix(args[n], "-test.run="), "^$")
	return append(flags, "-count=1", args[n], args[n+1]), args[n+1] + " " + test
}
