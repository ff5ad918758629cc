package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
)

// runner plants the bug from each selected patch file, and checks that it is caught. The working directory must be
// the module's root.
type runner struct {
	out           io.Writer
	patches, only string
	seeds         uint64
	// If "names" is not empty, exactly the patch files with these names are tested. The prefix filter in the field
	// "only" is then ignored.
	names []string
	// Normally the simulator must find the planted bugs. If "chaos" is set, miruchaos must find them in a real cluster
	// instead. The value is the directory with Miruvor's binaries.
	chaos  string
	rounds int
}

func (r *runner) run() error {
	names, err := r.selectPatches()
	if err != nil {
		return err
	}
	var failures []error
	for _, name := range names {
		m := mutant{patch: name, seeds: r.seeds, chaos: r.chaos, rounds: r.rounds, out: r.out}
		if err := m.check(); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", m.name(), err))
			fmt.Fprintf(r.out, "%-32s NOT CAUGHT  %v\n", m.name(), err)
		}
	}
	return errors.Join(failures...)
}

// plant applies the named patches to the checkout itself.
func (r *runner) plant() error {
	if len(r.names) == 0 {
		return errors.New("name the mutant to plant")
	}
	for _, name := range r.names {
		m := mutant{patch: filepath.Join(r.patches, name+".patch"), dir: "."}
		files, err := m.apply()
		if err != nil {
			return err
		}
		fmt.Fprintln(r.out, "planted", name, "in", strings.Join(files, " "))
	}
	return nil
}

func (r *runner) selectPatches() ([]string, error) {
	patterns := r.names
	if len(patterns) == 0 {
		for prefix := range strings.SplitSeq(r.only, ",") {
			patterns = append(patterns, prefix+"*")
		}
	}
	var paths []string
	for _, pattern := range patterns {
		found, err := filepath.Glob(filepath.Join(r.patches, pattern+".patch"))
		if err != nil || len(found) == 0 {
			return nil, fmt.Errorf("no patch %s in %s", pattern, r.patches)
		}
		paths = append(paths, found...)
	}
	return paths, nil
}

// mutant is the product with one bug planted.
type mutant struct {
	patch  string
	seeds  uint64
	chaos  string
	rounds int
	// tests are the Go tests that must find the planted bug. With any, the simulator runs only with a seedFlag.
	tests []directed
	// routerSeeds is set if the randomized tests in router/simtest must also find the planted bug.
	routerSeeds bool
	// seedFlag is an optional flag, such as -splits, that limits the simulator to one kind of scenario.
	seedFlag string
	// real is set if only a cluster of real processes shows the bug.
	real bool
	// chaosFlags holds the command-line flags that miruchaos needs to find this planted bug.
	chaosFlags string
	// report matches what miruchaos must say about this bug.
	report *regexp.Regexp
	dir    string // a temporary directory for the patched files
	out    io.Writer
}

func (m *mutant) name() string { return strings.TrimSuffix(filepath.Base(m.patch), ".patch") }

// check applies the patch that plants a bug, and verifies that the simulator finds the bug. The patch's description
// may name a Go test that must find it instead.
func (m *mutant) check() error {
	dir, err := os.MkdirTemp("", "miruvor-mutant-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	m.dir = dir
	files, err := m.apply()
	if err != nil {
		return err
	}
	overlay, err := m.overlay(files)
	if err != nil {
		return err
	}
	switch {
	case m.chaos != "":
		return m.runChaos(overlay, files)
	case m.real:
		return m.compile(overlay, files)
	case m.routerSeeds:
		return errors.Join(m.runTests(overlay), m.runRouterSeeds(overlay))
	case m.tests != nil:
		if err := m.runTests(overlay); err != nil || m.seedFlag == "" {
			return err
		}
	}
	if err := m.build(overlay, m.binary(), "./tools/lab/simulator"); err != nil {
		return err
	}
	return m.runSimulator()
}

// Some bugs show only in one kind of run, such as runs with splits. bySomeSeeds matches the line in the patch that
// names this kind.
var bySomeSeeds = regexp.MustCompile(`(?m)^Found by the seeds with (splits|transactions|collections|schedulers|etcd|majority)\.$`)

// apply writes the patched source files into m.dir, and returns their names.
func (m *mutant) apply() ([]string, error) {
	patch, err := os.ReadFile(m.patch)
	if err != nil {
		return nil, err
	}
	m.tests = directedBy(patch)
	m.routerSeeds = m.tests != nil && byRouterSeeds.Match(patch)
	if match := bySomeSeeds.FindSubmatch(patch); match != nil {
		m.seedFlag = "-" + string(match[1])
	}
	if match := inRealCluster.FindSubmatch(patch); match != nil {
		m.real, m.chaosFlags = m.tests == nil && m.seedFlag == "", string(match[1])
	}
	if match := reportedAs.FindSubmatch(patch); match != nil {
		if m.report, err = regexp.Compile(string(match[1])); err != nil {
			return nil, err
		}
	}
	sources, err := patchedSources(string(patch))
	if err != nil {
		return nil, err
	}
	for file, source := range sources {
		path := filepath.Join(m.dir, file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(source), 0o600)); err != nil {
			return nil, err
		}
	}
	return slices.Sorted(maps.Keys(sources)), nil
}

// overlay writes the file for go build -overlay and returns its path.
func (m *mutant) overlay(files []string) (string, error) {
	root, err := os.Getwd()
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	for _, f := range files {
		replace[filepath.Join(root, f)] = filepath.Join(m.dir, f)
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(m.dir, "overlay.json")
	return path, os.WriteFile(path, overlay, 0o600)
}

// These flags make a build faster, at the cost of slower code. That pays off because each planted bug needs its own
// build, which takes longer than the test that catches the bug.
const (
	// withoutSymbols makes linking faster by omitting debug symbols. A panic still prints function names and line
	// numbers.
	withoutSymbols = "-ldflags=-s -w"
	// withoutInlining speeds up compilation by turning off inlining and debug information. For example, the large
	// package kvnode/store compiles almost twice as fast.
	withoutInlining = "-gcflags=github.com/miruvor/miruvor/...=-l -dwarf=false"
)

// build builds a main package, with the patched source files in place of the originals.
func (m *mutant) build(overlay, binary, pkg string) error {
	build := exec.Command("go", "build", withoutSymbols, withoutInlining, "-overlay", overlay, "-o", binary, pkg)
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("it does not build: %s", out)
	}
	return nil
}

func (m *mutant) binary() string { return filepath.Join(m.dir, "simulator") }

var found = regexp.MustCompile(`seed (\d+) \(([^)]+)\) fails: (.*)`)

// runSimulator runs the simulator that was built with the planted bug. It returns an error if no seed exposes the
// bug.
func (m *mutant) runSimulator() error {
	began := time.Now()
	args := append(strings.Fields(m.seedFlag), "-failures=1", "-seeds", fmt.Sprint(m.seeds))
	out, err := exec.Command(m.binary(), args...).CombinedOutput()
	find := found.FindSubmatch(out)
	if err == nil || find == nil {
		return fmt.Errorf("%s found nothing: %s", plural.Of(m.seeds, "seed"), out)
	}
	text := string(find[3])
	if len(text) > 140 {
		text = text[:140] + "..."
	}
	fmt.Fprintf(m.out, "%-32s seed %4s  %4.1f s  %-15s %s\n", m.name(), find[1], time.Since(began).Seconds(), find[2], text)
	return nil
}
