package e2e

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// compare checks an output against the page's. In the page, "..." stands for the rest of a line,
// or alone for any number of lines. Spacing does not count, nor does text that matches ignored.
func (e example) compare(output string, ignored *regexp.Regexp) error {
	lines := func(text string) (normal []string) {
		text = ignored.ReplaceAllString(text, "*")
		for line := range strings.Lines(strings.TrimSpace(text)) {
			normal = append(normal, strings.Join(strings.Fields(line), " ")+"\n")
		}
		return normal
	}
	var pattern strings.Builder
	for _, line := range lines(e.output) {
		if line == "...\n" {
			pattern.WriteString(`(?:.*\n)*`)
		} else {
			pattern.WriteString(strings.ReplaceAll(regexp.QuoteMeta(line), `\.\.\.`, `.*`))
		}
	}
	if !regexp.MustCompile(`^` + pattern.String() + `$`).MatchString(strings.Join(lines(output), "")) {
		return fmt.Errorf("%sprints\n%s\nand the page shows\n%s", e.command, output, e.output)
	}
	return nil
}

func TestATranscriptMatchesOnlyWhatThePageShows(t *testing.T) {
	const put = "written, version 6301822357244500\n"
	for _, c := range []struct {
		page, output string
		matches      bool
	}{
		{put, "written,   version 6301822357244999", true},
		{put, "not " + put, false},
		{put, put + "warning\n", false},
		{put, "", false},
		{"", "warning\n", false},
		{"7 keys, ...\n", "7 keys, 94 B\n", true},
		{"7 keys, ...\n", "6 keys, 94 B\n", false},
		{"7 keys, ...\n", "7 keys, 94 B\nwarning\n", false},
		{"...\nb\n...\n", "a\n\nb\n", true},
		{"...\nb\n...\n", "a\nbc\n", false},
	} {
		if err := (example{output: c.page}).compare(c.output, varying); (err == nil) != c.matches {
			t.Errorf("page %q, output %q: got %v, want a match: %v", c.page, c.output, err, c.matches)
		}
	}
}

// shell runs commands as a reader would type them.
type shell struct {
	dir string
	env []string
}

// run returns what a terminal would show, and the exit code. It may be called from any goroutine.
func (s shell) run(t *testing.T, command string) (output string, code int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", command)
	cmd.Dir, cmd.Env, cmd.WaitDelay = s.dir, s.env, time.Second
	out, err := cmd.CombinedOutput()
	if err != nil && !errors.As(err, new(*exec.ExitError)) {
		t.Errorf("%s: %v", command, err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}
