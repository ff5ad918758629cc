package e2e

import (
	"bufio"
	"context"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// example is a command in a page of the docs, and the output printed below it.
type example struct{ command, output string }

// examples reads the commands that follow a prompt in the indented blocks of a page.
func examples(t *testing.T, page, prompt string) []example {
	t.Helper()
	text, err := os.ReadFile("../../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	var all []example
	inBlock := false
	for line := range strings.Lines(string(text)) {
		code, indented := strings.CutPrefix(line, "    ")
		switch command, prompted := strings.CutPrefix(code, prompt); {
		case indented && prompted:
			all, inBlock = append(all, example{command: command}), true
		case inBlock && (indented || line == "\n"):
			all[len(all)-1].output += code
		default:
			inBlock = false
		}
	}
	if len(all) == 0 {
		t.Fatalf("%s has no command after %q", page, prompt)
	}
	return all
}

// varying matches versions and times, which differ from run to run.
var varying = regexp.MustCompile(`\d{15,}|\d{4}-\d\d-\d\dT[\d:.]+Z|Date: .*`)

func (e example) check(t *testing.T, output string) {
	t.Helper()
	normal := func(s string) string {
		return varying.ReplaceAllString(strings.TrimSpace(strings.ReplaceAll(s, "\r", "")), "*")
	}
	if normal(output) != normal(e.output) {
		t.Errorf("%sprints\n%s\nand the page shows\n%s", e.command, output, e.output)
	}
}

// firstLines runs a command that does not end by itself, until it has printed
// as many lines as the page shows.
func (e example) firstLines(t *testing.T) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+e.command)
	defer func() {
		cancel()
		_ = cmd.Wait() // reports that the command was killed
	}()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var printed strings.Builder
	lines := bufio.NewScanner(out)
	for range strings.Lines(strings.TrimSpace(e.output)) {
		if lines.Scan() {
			printed.WriteString(lines.Text() + "\n")
		}
	}
	return printed.String()
}

// The commands run as printed, on an empty cluster. Only the address is replaced.
func TestEndToEndProtocolExamples(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 8)
	t.Run("http.md", func(t *testing.T) {
		tool(t, "curl")
		var ending, endless []example
		var script strings.Builder
		for _, e := range examples(t, "reference/http.md", "$ ") {
			e.command = strings.ReplaceAll(e.command, "localhost:7402", c.router.http)
			if strings.HasPrefix(e.command, "curl -N ") {
				endless = append(endless, e)
				continue
			}
			ending = append(ending, e)
			script.WriteString(e.command + "printf '\\0'\n")
		}
		outputs := strings.Split(runTool(t, "", "sh", "-ec", script.String()), "\x00")
		for i, e := range ending {
			e.check(t, outputs[i])
		}
		for _, e := range endless {
			e.check(t, e.firstLines(t))
		}
	})
	t.Run("redis.md", func(t *testing.T) {
		_, port, _ := net.SplitHostPort(c.router.redis)
		var session example
		for _, e := range examples(t, "reference/redis.md", "127.0.0.1:7401") {
			_, command, _ := strings.Cut(e.command, "> ")
			session.command += command
			session.output += strings.TrimSpace(e.output) + "\n"
		}
		output := runTool(t, session.command, tool(t, "redis-cli"), "--no-raw", "-p", port)
		elapsed := regexp.MustCompile(`(?m)^\([\d.]+s\)\n`) // printed after a slow reply
		session.check(t, elapsed.ReplaceAllString(output, ""))
	})
}
