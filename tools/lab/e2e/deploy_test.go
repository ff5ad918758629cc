package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const deployDir = "../../../deploy"

// started is a command line of ours in a unit or a container:
// the binary and its flags.
var (
	started  = regexp.MustCompile(`miruvor-(pd|kvnode|router) ((?:--\S+[\s\n]*)+)`)
	flagName = regexp.MustCompile(`--([a-z-]+)`)
)

// The deployment files use only flags that exist.
func TestEndToEndDeployedFlagsExist(t *testing.T) {
	t.Parallel()
	known := map[string]string{}
	for _, part := range []string{"pd", "kvnode", "router"} {
		help, err := exec.Command(built(t, "miruvor-"+part), "--help").CombinedOutput()
		if err != nil {
			t.Fatal(err)
		}
		known[part] = string(help)
	}
	check := func(file, part, flags string) {
		for _, name := range flagName.FindAllStringSubmatch(flags, -1) {
			if !strings.Contains(known[part], "--"+name[1]+" ") {
				t.Errorf("%s: miruvor-%s has no --%s", file, part, name[1])
			}
		}
	}
	for _, file := range []string{"compose/compose.yaml", "systemd/miruvor-pd.service", "systemd/miruvor-kvnode.service"} {
		lines := started.FindAllStringSubmatch(deployed(t, file), -1)
		if len(lines) == 0 {
			t.Errorf("%s starts nothing", file)
		}
		for _, line := range lines {
			check(file, line[1], line[2])
		}
	}
}

func deployed(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(deployDir, file))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// systemd verifies the units in a temporary root that has the files they name.
func TestEndToEndSystemdAcceptsTheUnits(t *testing.T) {
	t.Parallel()
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("needs systemd-analyze (apt-get install systemd)")
	}
	root := t.TempDir()
	units, err := filepath.Glob(filepath.Join(deployDir, "systemd/*.service"))
	if err != nil || len(units) == 0 {
		t.Fatalf("%v, %v", units, err)
	}
	var names []string
	for _, unit := range units {
		if !strings.Contains(deployed(t, filepath.Join("systemd", filepath.Base(unit))), "\nStartLimitIntervalSec=0\n") {
			t.Errorf("systemd gives %s up after a few starts that fail", unit)
		}
		names = append(names, filepath.Base(unit))
		copyInto(t, unit, filepath.Join(root, "etc/systemd/system", filepath.Base(unit)), 0o600)
		binary := strings.NewReplacer(".service", "", "miruvor-backup", "miructl", "miruvor-standby", "miructl").Replace(filepath.Base(unit))
		copyInto(t, built(t, binary), filepath.Join(root, "usr/local/bin", binary), 0o700)
	}
	copyInto(t, "/bin/sh", filepath.Join(root, "bin/sh"), 0o700)
	for _, target := range []string{"network-online", "multi-user", "sysinit", "basic", "shutdown"} {
		stub := filepath.Join(root, "etc/systemd/system", target+".target")
		if err := os.WriteFile(stub, []byte("[Unit]\nDescription=stub\nDefaultDependencies=no\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	out, err := exec.Command(analyze, append([]string{"verify", "--man=no", "--root=" + root}, names...)...).CombinedOutput()
	if err != nil || len(out) > 0 {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
}

// docker-compose reads the file as it was meant.
func TestEndToEndComposeAcceptsTheFile(t *testing.T) {
	t.Parallel()
	compose, err := exec.LookPath("docker-compose")
	if err != nil {
		t.Skip("needs docker-compose (apt-get install docker-compose)")
	}
	out, err := exec.Command(compose, "-f", filepath.Join(deployDir, "compose/compose.yaml"), "config", "--services").CombinedOutput()
	if got := strings.Fields(string(out)); err != nil || len(got) != 6 {
		t.Errorf("docker-compose config: %v, services %v", err, got)
	}
}

// copyInto copies a file into a root.
func copyInto(t *testing.T, from, to string, mode os.FileMode) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(to), 0o750); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(to, data, mode); err != nil {
		t.Fatal(err)
	}
}
