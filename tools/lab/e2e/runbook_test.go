package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/internal/proc"
)

// printedCommand matches a call of one of our binaries in a code block, up to a
// pipe, a redirection or a comment.
var printedCommand = regexp.MustCompile(`(?m)^ {4,}(?:\$ )?(?:sudo -u miruvor )?((?:miructl |miruvor-[a-z]+ --)[^\n|>#;&\\]*)`)

func runbookCommands(t *testing.T, pattern string) (commands []string) {
	t.Helper()
	pages, _ := filepath.Glob("../../../docs/operations/" + pattern)
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range printedCommand.FindAllStringSubmatch(string(text), -1) {
			commands = append(commands, m[1])
		}
	}
	if len(commands) == 0 {
		t.Fatalf("no commands in %s", pattern)
	}
	return commands
}

func TestEndToEndRunbookFlagsParse(t *testing.T) {
	t.Parallel()
	for _, command := range runbookCommands(t, "*.md") {
		command, _, _ = strings.Cut(command, " -- ") // --help must stay a flag
		words := append(strings.Fields(command), "--help")
		if out, err := exec.Command(built(t, words[0]), words[1:]...).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", command, err, out)
		}
	}
}

// The commands run as printed, with the directories and addresses of the test.
func TestEndToEndRunbookCommandsStartAStoreBesideAnother(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 1)
	stores := 1
	for _, command := range runbookCommands(t, "stores.md") {
		flags, isStore := strings.CutPrefix(command, "miruvor-kvnode")
		if !isStore {
			continue
		}
		dir, ports := t.TempDir(), freePorts(t, 2)
		for name, value := range map[string]string{
			"--data-dir":     filepath.Join(dir, "data"),
			"--pd":           c.pd.addr,
			"--addr":         fmt.Sprint("127.0.0.1:", ports[0]),
			"--metrics-addr": fmt.Sprint("127.0.0.1:", ports[1]),
		} {
			flag := regexp.MustCompile(name + `[= ]\S+`)
			if !flag.MatchString(flags) {
				t.Fatalf("%s: needs %s, because the default suits only the first store of a host", command, name)
			}
			flags = flag.ReplaceAllLiteralString(flags, name+"="+value)
		}
		s := &process{t: t, spec: proc.Spec{
			Name: command, Path: built(t, "miruvor-kvnode"), Log: filepath.Join(dir, "log"),
			Args: append(strings.Fields(flags), "--raft-log-dir="+tmpfsDir(t)),
		}}
		s.start()
		stores++
		eventually(t, time.Minute, "the new store to register", func() error { return c.registered(stores) })
	}
	if stores == 1 {
		t.Error("no runbook starts a store")
	}
}
