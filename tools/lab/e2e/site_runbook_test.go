package e2e

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	machineComment = regexp.MustCompile(`\s*# On machine (\d+).*`)
	// typedAnswer matches a prompt, and what the page types there.
	typedAnswer = regexp.MustCompile(`(?m)(Type ".*" to go on: )(.+)$`)
	// repeatedCommand matches the commands that change nothing, and that a reader repeats until the cluster has settled.
	repeatedCommand = regexp.MustCompile(`^miructl (cluster (health|status)|\w+ ls|shard recover)\b`)
	// foregroundDaemon matches a daemon that the reader starts by hand, and ends with Ctrl-C once it has printed what the
	// page shows.
	foregroundDaemon = regexp.MustCompile(`^sudo -u miruvor miruvor-`)
	// runbookVarying adds durations and dates.
	runbookVarying = regexp.MustCompile(varying.String() + `|\b\d+(\.\d+)? ?(ms|s|min)\b|\d{4}-\d\d-\d\d`)
)

// runbookStep is a command of a page, with the output that the page shows. If it shows none, any output will do, but the
// command must succeed.
type runbookStep struct {
	example
	machine int
}

// parseRunbook reads the commands under a heading, up to the next heading. A command follows "$ " in an indented block,
// or is a line of a fenced sh block. It runs on machine 1, until a comment says "# On machine N".
func parseRunbook(page, heading string) (steps []runbookStep) {
	var under, fenced bool
	machine, outputIndent := 1, ""
	for line := range strings.Lines(page) {
		text := strings.TrimSpace(line)
		if strings.HasPrefix(line, "#") && !fenced {
			under = strings.TrimLeft(text, "# ") == heading
		}
		if strings.HasPrefix(text, "```") {
			fenced, outputIndent = text == "```sh", ""
			continue
		}
		if !under {
			continue
		}
		if named := machineComment.FindStringSubmatch(text); named != nil {
			machine, _ = strconv.Atoi(named[1])
			text = machineComment.ReplaceAllString(text, "")
		}
		switch command, prompted := strings.CutPrefix(text, "$ "); {
		case text == "":
			if outputIndent != "" && steps[len(steps)-1].output != "" {
				steps[len(steps)-1].output += "\n"
			}
		case fenced:
			steps = append(steps, runbookStep{example{command: text}, machine})
		case prompted:
			steps = append(steps, runbookStep{example{command: command}, machine})
			outputIndent, _, _ = strings.Cut(line, "$")
		case outputIndent != "" && strings.HasPrefix(line, outputIndent):
			steps[len(steps)-1].output += strings.TrimPrefix(line, outputIndent)
		default:
			outputIndent = ""
		}
	}
	return steps
}

func TestARunbookHasTheCommandsOfItsSection(t *testing.T) {
	const page = "## Before\n\n    $ no\n\n## It\n\n1. Look.\n\n       $ look\n       a\n\n       b\n   Not output.\n\n" +
		"       $ act   # On machine 2\n\n```sh\n# On machine 3\ncheck\n```\n\n### Below\n\n    $ no\n"
	want := []runbookStep{{example{"look", "a\n\nb\n"}, 1}, {example{"act", ""}, 2}, {example{"check", ""}, 3}}
	if got := parseRunbook(page, "It"); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// runbook holds the steps of a section that a test has yet to follow. The test fails if it leaves any.
type runbook struct {
	site  *site
	steps []runbookStep
}

// runbook opens a section of a page in docs/operations.
func (s *site) runbook(page, heading string) *runbook {
	s.t.Helper()
	r := &runbook{s, parseRunbook(deployed(s.t, "../docs/operations/"+page), heading)}
	if len(r.steps) == 0 {
		s.t.Fatalf("%s has no command under %q", page, heading)
	}
	s.t.Cleanup(func() {
		if len(r.steps) > 0 && !s.t.Failed() {
			s.t.Errorf("%s, %q: the test has not run %s", page, heading, r.steps[0].command)
		}
	})
	return r
}

// finish follows all remaining steps.
func (r *runbook) finish() {
	r.site.t.Helper()
	for len(r.steps) > 0 {
		r.next("")
	}
}

// until follows the steps before the first one whose command begins with the prefix.
func (r *runbook) until(prefix string) {
	r.site.t.Helper()
	for len(r.steps) == 0 || !strings.HasPrefix(r.steps[0].command, prefix) {
		r.next("")
	}
}

// next follows the next step, whose command must begin with the prefix. It returns the output and the exit code.
func (r *runbook) next(prefix string) (output string, code int) {
	t := r.site.t
	t.Helper()
	step := r.take(prefix)
	attempt := func() error {
		output, code = r.site.try(step.machine, step.withAnswer())
		return step.judge(output, code)
	}
	began := time.Now()
	switch {
	case foregroundDaemon.MatchString(step.command):
		output = r.runUntilShown(step)
	case repeatedCommand.MatchString(step.command) && !strings.Contains(step.command, "--commit"):
		eventually(t, 2*time.Minute, "the page's output", attempt)
	default:
		if err := attempt(); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("machine %d, %v:\n$ %s\n%s", step.machine, time.Since(began).Round(time.Second), step.command, output)
	return output, code
}

// take removes the next step, for a test that runs it in its own way.
func (r *runbook) take(prefix string) runbookStep {
	r.site.t.Helper()
	if len(r.steps) == 0 || !strings.HasPrefix(r.steps[0].command, prefix) {
		r.site.t.Fatalf("the test expects %q, and the page goes on with %+v", prefix, r.steps[:min(1, len(r.steps))])
	}
	step := r.steps[0]
	r.steps = r.steps[1:]
	return step
}

func (r *runbook) runUntilShown(step runbookStep) string {
	t := r.site.t
	t.Helper()
	terminal, err := os.CreateTemp(r.site.dir, "terminal")
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	cmd := r.site.command(step.machine, "exec "+step.command)
	cmd.Stdout, cmd.Stderr = terminal, terminal
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var output []byte
	eventually(t, time.Minute, "the page's output", func() error {
		output, _ = os.ReadFile(terminal.Name())
		return step.judge(string(output), -1)
	})
	_ = cmd.Process.Signal(syscall.SIGINT) // it may have ended, as the page shows
	_ = cmd.Wait()
	return string(output)
}

// withAnswer returns the command with the input that the page shows at its prompt.
func (s runbookStep) withAnswer() string {
	if typed := typedAnswer.FindStringSubmatch(s.output); typed != nil {
		return fmt.Sprintf("%s <<<%q", s.command, typed[2])
	}
	return s.command
}

func (s runbookStep) judge(output string, code int) error {
	if s.output == "" {
		if code != 0 {
			return fmt.Errorf("%s: exit code %d\n%s", s.command, code, output)
		}
		return nil
	}
	if typed := typedAnswer.FindStringSubmatch(s.output); typed != nil {
		output = strings.Replace(output, typed[1], typed[0]+"\n", 1) // as a terminal echoes it
	}
	return example{s.command + "\n", s.output}.compare(output, runbookVarying)
}
