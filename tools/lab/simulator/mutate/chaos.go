package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
)

// runChaos checks that miruchaos finds a planted bug. It builds the daemons with the bug, and runs miruchaos on a real
// cluster of them. It returns an error unless miruchaos reports the violation that the patch names.
func (m *mutant) runChaos(overlay string, files []string) error {
	if m.report == nil {
		return errors.New("its description needs a line \"Reported as `EXPRESSION`.\" that matches the violation")
	}
	began := time.Now()
	bin := filepath.Join(m.dir, "bin")
	if err := m.binaries(bin, overlay, files); err != nil {
		return err
	}
	flags := strings.Fields(cmp.Or(m.chaosFlags, "--faults=last-word,amnesia,kill,router,alone"))
	// Make the stores sync only at intervals. Some planted bugs omit or delay a sync, and syncing before every response
	// would hide them. The flags of the patch come later, so they can choose another mode.
	flags = append([]string{"--wal-sync=interval", "--bin", bin, "--rounds", fmt.Sprint(m.rounds)}, flags...)
	out, err := exec.Command(filepath.Join(bin, "miruchaos"), flags...).CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != codeFound {
		if err == nil {
			err = errors.New("exit code 0")
		}
		return fmt.Errorf("miruchaos found nothing in %s: %w\n%s", plural.Of(m.rounds, "round"), err, out[max(0, len(out)-300):])
	}
	round, report, err := m.findReport(string(out))
	if err != nil {
		return err
	}
	fmt.Fprintf(m.out, "%-32s round %s  %4.1f s  %s\n", m.name(), round, time.Since(began).Seconds(), report)
	return nil
}

// findReport returns the line of miruchaos's final error that shows this bug. A busy machine causes violations too,
// such as a cluster that is not healthy in time, and these prove nothing about the checks.
func (m *mutant) findReport(out string) (round, report string, _ error) {
	broken := violation.FindStringSubmatch(out)
	if broken == nil {
		return "", "", fmt.Errorf("miruchaos failed outside a round:\n%s", out[max(0, len(out)-300):])
	}
	for line := range strings.SplitSeq(broken[2], "\n") {
		if m.report.MatchString(line) {
			return broken[1], line, nil
		}
	}
	return "", "", fmt.Errorf("miruchaos reported something other than `%s`: %.600s", m.report, broken[2])
}

// codeFound is miruchaos's exit code for a violated guarantee.
const codeFound = 6

var (
	violation  = regexp.MustCompile(`(?s)miruchaos: round (\d+), (.*)`)
	reportedAs = regexp.MustCompile("(?m)^Reported as `(.+)`\\.$")
)

// Each patch file plants one bug, which the tests must find. Some bugs need the real router or RocksDB, so the
// simulator cannot find them. inRealCluster matches the line that marks such a patch. The line may also give flags for
// miruchaos.
var inRealCluster = regexp.MustCompile(`(?m)^Found by miruchaos( --.*)?\.$`)

// binaries fills the directory bin with the binaries of a cluster. It rebuilds the patched daemons, and links to the
// existing binaries for the rest.
func (m *mutant) binaries(bin, overlay string, files []string) error {
	if err := os.Mkdir(bin, 0o700); err != nil {
		return err
	}
	for _, name := range []string{"miruvor-pd", "miruvor-kvnode", "miruvor-router", "miructl", "miruchaos"} {
		to := filepath.Join(bin, name)
		if main := patchedMain(name, files); main != "" {
			if err := m.build(overlay, to, main); err != nil {
				return err
			}
			continue
		}
		from, err := filepath.Abs(filepath.Join(m.chaos, name))
		if err != nil {
			return err
		}
		if err := os.Symlink(from, to); err != nil {
			return err
		}
	}
	return nil
}

// daemons maps each daemon to its main package and source directories.
var daemons = map[string]struct {
	main    string
	sources []string
}{
	"miruvor-kvnode": {"./kvnode/cmd/miruvor-kvnode", []string{"kvnode/", "shard/", "internal/coverage/"}},
	"miruvor-pd":     {"./pd/cmd/miruvor-pd", []string{"pd/"}},
	"miruvor-router": {"./router/cmd/miruvor-router", []string{"router/"}},
}

// patchedMain returns the main package of the named daemon if one of the patched files is part of the daemon's
// source. Otherwise it returns "".
func patchedMain(name string, files []string) string {
	d := daemons[name]
	for _, file := range files {
		for _, source := range d.sources {
			if strings.HasPrefix(file, source) {
				return d.main
			}
		}
	}
	return ""
}

// compile checks that the daemons still build with the planted bug, but does not run them. It is used for bugs that
// show only in a real cluster. `make chaos-mutants` tests those bugs separately.
func (m *mutant) compile(overlay string, files []string) error {
	for name := range daemons {
		if main := patchedMain(name, files); main != "" {
			if err := m.build(overlay, filepath.Join(m.dir, name), main); err != nil {
				return err
			}
		}
	}
	fmt.Fprintf(m.out, "%-32s      built            for make chaos-mutants to find\n", m.name())
	return nil
}
