package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
)

// These recognize a flag's kind in its line of the help. They go by name and description too, so
// they find a flag that lacks the placeholder from which internal/text/input chooses the reader.
var (
	flagWithValue = regexp.MustCompile(`(?m)^  (?:-\w, |    )(--[\w-]+) \S.*`)
	sizeFlag      = regexp.MustCompile(`^ *--\S*(bytes|-size|memory )|^ *--\S+ (bytes|size) |such as \d+[KMG]iB`)
	pathFlag      = regexp.MustCompile(`^ *--\S*(file|dir|path|tls-ca|tls-cert|tls-key) |^ *--\S+ (?i:file|dir|directory|path|binary|program) `)
	numberFlag    = regexp.MustCompile(`^ *--\S+ (u?int\d*|number) |\(default \d+\)$`)
)

func TestEndToEndAllProgramsReadTheirFlagsAlike(t *testing.T) {
	slowtest.Skip(t)
	t.Parallel()
	for _, program := range append([]string{"miructl", "miruload", "miruchaos"}, daemonNames...) {
		if tried := tryFlags(t, built(t, program), nil); tried < 4 {
			t.Errorf("the help of %s shows only %d numbers, sizes and paths", program, tried)
		}
	}
}

// tryFlags tries the flags of a command and its subcommands. --help keeps them from running.
func tryFlags(t *testing.T, program string, verbs []string) (tried int) {
	command := append(slices.Clone(verbs), "--help")
	help := output(t, program, command...)
	var args, refused []string
	for _, flag := range flagWithValue.FindAllStringSubmatch(flagLines(help), -1) {
		switch line, name := flag[0], flag[1]; {
		case sizeFlag.MatchString(line):
			args = append(args, name+"=1.5MiB")
			refused = append(refused, name+"=1,5MiB")
		case pathFlag.MatchString(line):
			args = append(args, name+"=${PATH}")
			refused = append(refused, name+"=${MIRUVOR_NOT_SET}")
		case numberFlag.MatchString(line):
			args = append(args, name+"=09") // not an octal number
		}
	}
	if tried = len(args); tried > 0 {
		output(t, program, slices.Concat(command, args)...)
	}
	for _, arg := range refused {
		if code, _ := exitOf(t, program, append(command, arg)...); code != 2 {
			t.Errorf("%s %v %s: exit code %d; does its help show `bytes`, `file` or `directory`?", program, verbs, arg, code)
		}
	}
	for _, verb := range verbsOf(help) {
		tried += tryFlags(t, program, append(slices.Clone(verbs), verb))
	}
	return tried
}

func TestEndToEndADryRunRefusesWhatAStartRefuses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "c.yaml")
	for section, mistakes := range map[string][]string{
		"pd": {
			"wal-sync: true", "raft-log: Disk", "shards: 5000", "initial-stores: -1", "initial-cluster: other=127.0.0.1:1", "advertise-addr: 0.0.0.0:1",
			"log-level: loud", "log-format: xml", "memory: 512", "timer-slack: 1s", "tls-client-auth: none",
			"tls-require-role: true", "tls-key: a.key", "etcd-peer-addr: pd.invalid:1",
		},
		"kvnode": {
			"log-retain-bytes: 1MiB", "max-clock-skew: 1ms", "snapshot-bytes-per-second: 64", "block-cache-bytes: 1", "hot-bytes: 1MiB",
			"memtable-bytes: 1MiB", "max-replicas: 5000", "advertise-addr: 0.0.0.0:1",
		},
		"router": {
			"streams-per-store: 5", "max-scans: -1", "redis-max-held-bytes: 1KiB", "redis-max-cursors: -1",
			"redis-multi-key: sometimes", "stop-timeout: -1s", "write-interval: 1s",
		},
	} {
		args := []string{"--config", file, "--addr=127.0.0.1:0", "--metrics-addr=127.0.0.1:0"}
		if section == "router" {
			args = append(args, "--redis-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0")
		} else {
			args = append(args, "--data-dir", dir)
		}
		if section != "pd" {
			args = append(args, "--pd=unix:"+filepath.Join(dir, "none"))
		}
		for _, mistake := range mistakes {
			if err := os.WriteFile(file, fmt.Appendf(nil, "%s:\n  %s\n", section, mistake), 0o600); err != nil {
				t.Fatal(err)
			}
			for _, mode := range []string{"--print-config", "--print-config=false"} {
				if code, out := exitOf(t, built(t, "miruvor-"+section), append(args, mode)...); code != 2 || !strings.Contains(out, file+":2: ") {
					t.Errorf("%s %s with %q: exit code %d\n%s", section, mode, mistake, code, out)
					break
				}
			}
		}
	}
}

// exitOf runs a program that should end by itself.
func exitOf(t *testing.T, program string, args ...string) (code int, printed string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	out, _ := cmd.CombinedOutput()
	return cmd.ProcessState.ExitCode(), string(out)
}
