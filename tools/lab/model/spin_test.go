package model

import (
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// search is one exhaustive search of a specification.
type search struct {
	spec     string // the file, without .pml
	bounds   string // NAME=VALUE ..., which replace those of defaultBounds
	without  string // a rule that does not hold
	progress bool   // also look for runs that never settle
}

type outcome struct {
	states         int
	counterexample string // what it violates; "" if there is none
}

var (
	statesStored = regexp.MustCompile(`([0-9.e+]+) states, stored`)
	violation    = regexp.MustCompile(`pan:1: (.*)`)
)

// run builds and runs Spin's verifier. It fails the test unless the search is complete, or has found
// a violation of a promise.
func (s search) run(t *testing.T, optimize string) outcome {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(".")); err != nil {
		t.Fatal(err)
	}
	execute := func(name string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil || strings.Contains(string(out), "Error:") {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
		return string(out)
	}
	execute("spin", append(s.definitions(), "-a", s.spec+".pml")...)
	build, options := []string{optimize, "-w", "-DNOREDUCE", "-DMEMLIM=8000", "-o", "pan", "pan.c"}, []string{"-n", "-m100000"}
	if s.progress {
		build, options = append(build, "-DNFAIR=3"), append(options, "-a", "-f")
	} else {
		build, options = append(build, "-DSAFETY"), append(options, "-E")
	}
	execute("gcc", build...)
	return readOutcome(t, execute("./pan", options...))
}

func (s search) definitions() (flags []string) {
	values := map[string]string{}
	for _, bound := range strings.Fields(defaultBounds[s.spec] + " " + s.bounds) {
		name, value, _ := strings.Cut(bound, "=")
		values[name] = value
	}
	if s.without != "" {
		values["WITHOUT"] = s.without
	}
	if s.progress {
		values["PROGRESS"] = "1"
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		flags = append(flags, "-D"+name+"="+values[name])
	}
	return flags
}

func readOutcome(t *testing.T, report string) (o outcome) {
	t.Helper()
	stored, found := statesStored.FindStringSubmatch(report), violation.FindStringSubmatch(report)
	complete := !strings.Contains(report, "not completed") && !strings.Contains(report, "too small")
	if found != nil {
		o.counterexample = found[1]
	}
	isPromise := (strings.HasPrefix(o.counterexample, "assertion violated") && !strings.Contains(o.counterexample, "array index")) ||
		strings.HasPrefix(o.counterexample, "acceptance cycle")
	if stored == nil || (!isPromise && (found != nil || !complete)) {
		t.Fatalf("the search has no result:\n%.600s", report)
	}
	states, err := strconv.ParseFloat(stored[1], 64)
	if err != nil {
		t.Fatal(err)
	}
	o.states = int(states)
	return o
}
