package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

// exitFinal stops gotestsum: it reruns tests only after exit code 1.
const exitFinal = 3

var (
	// deterministic packages have no clock, network or goroutine to blame.
	deterministic = regexp.MustCompile(`/(shard|tools/simulator|internal/archtest)(/|$)`)
	// verdict matches what the race detector, property tests and the checkers of
	// data print. One such failure is a bug, however often the test passes.
	verdict = regexp.MustCompile(`DATA RACE|\[rapid\] (failed|panic|flaky)|not linearizable|[1-9]\d* differences?\b|reads were wrong|safety violation`)
)

// run runs the tests and returns the exit code of go test, or an error if they
// must not be run again.
func run(report string, args []string, out io.Writer) (int, error) {
	args, rerun := forRerun(args)
	var events bytes.Buffer
	cmd := exec.CommandContext(context.Background(), "go", append([]string{"test", "-json"}, args...)...)
	cmd.Stdout, cmd.Stderr = io.MultiWriter(out, &events), os.Stderr
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return exit.ExitCode(), finalFailures(events.Bytes())
	}
	if err != nil || rerun == "" {
		return 0, err
	}
	f, err := os.OpenFile(report, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	_, err = fmt.Fprintln(f, "FLAKY:", rerun)
	return 0, errors.Join(err, f.Close())
}

// forRerun drops the packages of the first run from the arguments of a rerun,
// and names the test. The name is empty in the first run.
func forRerun(args []string) (_ []string, name string) {
	n := len(args) - 2
	if n < 0 || !strings.HasPrefix(args[n], "-test.run=") {
		return args, ""
	}
	flags := slices.DeleteFunc(slices.Clone(args[:n]), func(arg string) bool { return strings.HasPrefix(arg, "./") })
	test := strings.Trim(strings.TrimPrefix(args[n], "-test.run="), "^$")
	return append(flags, "-count=1", args[n], args[n+1]), args[n+1] + " " + test
}

// finalFailures reports the failures in the output of `go test -json` that a
// second run cannot excuse.
func finalFailures(events []byte) error {
	var final []error
	verdicts, failedTests := map[string]string{}, map[string]int{}
	for line := range bytes.Lines(events) {
		var e struct{ Action, Package, Test, Output string }
		if json.Unmarshal(line, &e) != nil {
			continue // gotestsum reports it
		}
		name := e.Package + " " + e.Test
		if v := verdict.FindString(e.Output); v != "" {
			verdicts[name] = v
		}
		switch {
		case e.Action != "fail":
			continue
		case verdicts[name] != "":
			final = append(final, fmt.Errorf("%s is not run again: it reported %q", name, verdicts[name]))
		case e.Test != "" && deterministic.MatchString(e.Package):
			final = append(final, fmt.Errorf("%s is not run again: it is deterministic", name))
		case e.Test == "" && failedTests[e.Package] == 0:
			// A leaked goroutine, for example. The rerun would select no test and pass.
			final = append(final, fmt.Errorf("%s is not run again: it failed outside its tests", e.Package))
		}
		failedTests[e.Package]++
	}
	return errors.Join(final...)
}
