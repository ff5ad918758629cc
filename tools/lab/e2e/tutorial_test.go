package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

var (
	tutorialPort = regexp.MustCompile(`\b7[4-6]\d\d\b`)
	// tutorialVarying adds what depends on timing, and on which store leads.
	tutorialVarying = regexp.MustCompile(varying.String() + `|for \d+ s|leader: store .*|\bup +[12] `)
	// tutorialPolled are the commands that a reader repeats until the cluster has settled.
	tutorialPolled = regexp.MustCompile(`^miructl (cluster|store ls)`)
	shardLeader    = regexp.MustCompile(`leader: store (\d)`)
	restartCommand = regexp.MustCompile(`(?m)^ +(\S+/miruvor-kvnode .*)\n`)
)

// The commands run as printed. Only the ports, a directory in /dev/shm and the number of the
// leader are replaced.
func TestEndToEndTutorial(t *testing.T) {
	t.Parallel()
	tool(t, "curl")
	tool(t, "redis-cli")
	r := newTutorialReader(t)
	for _, step := range examples(t, "start/tutorial.md", "$ ") {
		r.follow(step)
	}
	if left, _ := os.ReadDir(filepath.Join(r.dir, "data")); len(left) > 0 {
		t.Errorf("the tutorial leaves %v behind", left)
	}
}

// tutorialReader follows the tutorial in an empty directory.
type tutorialReader struct {
	shell
	t         *testing.T
	portBase  int    // in place of 7400
	raftLog   string // of the added store
	leader    int    // the store that the page calls store 3
	terminals []*proc.Child
}

func newTutorialReader(t *testing.T) *tutorialReader {
	r := &tutorialReader{t: t, leader: 3, portBase: freePortBase(t), raftLog: filepath.Join(tmpfsDir(t), "log")}
	r.dir = t.TempDir()
	r.env = []string{
		"PATH=" + filepath.Dir(built(t, "miructl")) + ":" + os.Getenv("PATH"),
		"HOME=" + r.dir,
		fmt.Sprint("MIRUVOR_ENDPOINTS=127.0.0.1:", r.portBase),
	}
	t.Cleanup(func() {
		r.closeTerminals()
		if logs, err := os.ReadFile(r.dir + "/data/tutorial/playground/raft-logs"); err == nil {
			os.RemoveAll(strings.TrimSpace(string(logs))) // the test failed before the last step
		}
	})
	return r
}

func (r *tutorialReader) follow(page example) {
	r.t.Helper()
	step := example{r.localize(page.command), r.localize(page.output)}
	r.t.Log(strings.TrimSpace(step.command))
	switch {
	case strings.HasPrefix(step.command, "miructl playground"):
		r.openTerminal(fmt.Sprint(strings.TrimSpace(step.command), " --port-base ", r.portBase))
		eventually(r.t, 2*time.Minute, "the playground", func() error {
			return step.compare(r.playgroundOutput(), tutorialVarying)
		})
	case strings.HasPrefix(step.command, "miruvor-kvnode --data-dir=..."):
		r.openTerminal(r.awaitRestartCommand())
	case strings.HasPrefix(step.command, "miruvor-kvnode"):
		r.openTerminal(step.command)
	case tutorialPolled.MatchString(step.command):
		eventually(r.t, 2*time.Minute, "the page's output", func() error { return r.try(step) })
	default:
		if strings.HasPrefix(step.command, "rm ") {
			r.closeTerminals()
		}
		if err := r.try(step); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *tutorialReader) localize(text string) string {
	text = strings.NewReplacer(
		"store-3", fmt.Sprint("store-", r.leader),
		"store 3 at 127.0.0.1:7630", fmt.Sprintf("store %d at 127.0.0.1:76%d0", r.leader, r.leader),
	).Replace(text)
	text = tutorialPort.ReplaceAllStringFunc(text, func(port string) string {
		n, _ := strconv.Atoi(port)
		return strconv.Itoa(n - 7400 + r.portBase)
	})
	return strings.ReplaceAll(text, "/dev/shm/miruvor-tutorial", r.raftLog)
}

// try runs a step and compares its output. It notes the leader if the output names one.
func (r *tutorialReader) try(step example) error {
	output, _ := r.run(r.t, step.command)
	if named := shardLeader.FindStringSubmatch(output); named != nil {
		r.leader, _ = strconv.Atoi(named[1])
	}
	return step.compare(output, tutorialVarying)
}

// openTerminal starts a command that runs until Ctrl-C.
func (r *tutorialReader) openTerminal(command string) {
	child, err := proc.Start(proc.Spec{
		Name: command, Path: "env", Args: slices.Concat([]string{"--ignore-environment", "--chdir", r.dir}, r.env, []string{"sh", "-c", "exec " + command}),
		Log: filepath.Join(r.dir, fmt.Sprint("terminal-", len(r.terminals))),
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.terminals = append(r.terminals, child)
}

func (r *tutorialReader) closeTerminals() {
	for _, child := range slices.Backward(r.terminals) {
		if r.t.Failed() {
			r.t.Logf("%s:\n%s", child.Spec.Name, proc.Tail(child.Spec.Log, 12))
		}
		proc.Stop(context.Background(), 30*time.Second, child.Running())
	}
	r.terminals = nil
}

func (r *tutorialReader) playgroundOutput() string {
	text, _ := os.ReadFile(r.terminals[0].Spec.Log)
	return string(text)
}

func (r *tutorialReader) awaitRestartCommand() string {
	var printed []string
	eventually(r.t, time.Minute, "the playground to print the command of the killed store", func() error {
		if printed = restartCommand.FindStringSubmatch(r.playgroundOutput()); printed == nil {
			return errors.New(r.playgroundOutput())
		}
		return nil
	})
	return printed[1]
}

// freePortBase reserves 250 free ports in a row. They lie below 12,000, because the ports of listen.FreePorts
// leave no such gap.
func freePortBase(t *testing.T) int {
	ports := make([]int, 250)
	for range 100 {
		base := 10_000 + rand.N(2000-len(ports))
		for i := range ports {
			ports[i] = base + i
		}
		if listen.Reserve(ports...) {
			return base
		}
	}
	t.Fatal("found no free ports")
	return 0
}

// The quick start runs as printed, in one shell up to the restart. Only the ports and bin/ are replaced.
func TestEndToEndQuickStart(t *testing.T) {
	t.Parallel()
	tool(t, "redis-cli")
	r := newTutorialReader(t)
	t.Cleanup(func() {
		r.closeTerminals()
		if logs, err := os.ReadFile(r.dir + "/data/playground/raft-logs"); err == nil {
			os.RemoveAll(strings.TrimSpace(string(logs)))
		}
	})
	r.follow(example{"miructl playground", "...\n  REDISCLI_AUTH=$(cat data/playground/demo.token) redis-cli ...\n...\nCtrl-C stops everything."})
	steps := examples(t, "../README.md", "$ ")
	restart := slices.IndexFunc(steps, func(e example) bool { return strings.Contains(e.command, "miructl playground") })
	var session example
	for _, step := range steps[:restart] {
		session.command += strings.ReplaceAll(step.command, "redis-cli", "redis-cli --no-raw")
		session.output += step.output
	}
	r.follow(session)
	r.follow(example{"miructl kv get {__ns:demo__}0:user:7; redis-cli -p 7401 EXISTS user:7", "(hash)\nname Ann\n0"})
	r.closeTerminals()
	for _, step := range steps[restart:] {
		r.follow(example{strings.TrimPrefix(step.command, "bin/"), step.output})
	}
}
