package proc_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// TestMain turns the test binary into a daemon if a test started it as one.
func TestMain(m *testing.M) {
	if os.Getenv(asDaemon) != "" {
		daemon()
		return
	}
	goleak.VerifyTestMain(m)
}

const asDaemon = "MIRUVOR_TEST_AS_DAEMON"

// daemon is a process that does not fork, unlike a shell.
func daemon() {
	term := make(chan os.Signal, 1)
	signal.Notify(term, syscall.SIGTERM)
	fmt.Fprintln(os.Stdout, "up")
	<-term
}

func TestAChildStopsGracefully(t *testing.T) {
	c := start(t, "polite", `trap 'echo bye; exit 0' TERM; echo up; while :; do sleep 0.01; done`)
	waitForLog(t, c, "up")

	if killed := proc.Stop(context.Background(), 10*time.Second, c.Running()); len(killed) != 0 {
		t.Errorf("had to kill %v", killed)
	}
	if how, ended := c.Ended(); !ended || how != "exit status 0" {
		t.Errorf("ended %v, %q", ended, how)
	}
	waitForLog(t, c, "bye")
}

func TestAChildThatIgnoresStopIsKilledAndReported(t *testing.T) {
	c := start(t, "stubborn", `trap '' TERM; echo up; while :; do sleep 0.01; done`)
	waitForLog(t, c, "up")

	killed := proc.Stop(context.Background(), 100*time.Millisecond, c.Running())
	if want := []string{fmt.Sprintf("stubborn (pid %d)", c.Pid())}; !slices.Equal(killed, want) {
		t.Errorf("killed %v, want %v", killed, want)
	}
	if how, ended := c.Ended(); !ended || how != "signal: killed" {
		t.Errorf("ended %v, %q", ended, how)
	}
}

func TestACancelledContextKillsAtOnce(t *testing.T) {
	c := start(t, "stubborn", `trap '' TERM; echo up; while :; do sleep 0.01; done`)
	waitForLog(t, c, "up")
	ctx, cancel := context.WithCancel(context.Background())
	cancel()

	begin := time.Now()
	proc.Stop(ctx, time.Hour, c.Running())
	if took := time.Since(begin); took > 30*time.Second {
		t.Errorf("took %v", took)
	}
	<-c.Done()
}

func TestTheTableFindsAProcessByItsMark(t *testing.T) {
	ours := daemonSpec(t)
	ours.Args = []string{ours.Mark}
	other := ours
	other.Name, other.Mark = "store 10", ours.Mark+"0"
	other.Args = []string{other.Mark}

	if found := proc.Find([]proc.Spec{ours, other}); len(found) != 0 {
		t.Fatalf("before the start found %v", found)
	}
	c := startSpec(t, ours)
	waitForLog(t, c, "up")

	found := proc.Find([]proc.Spec{ours, other})
	if len(found) != 1 || found[0].Pid != c.Pid() || found[0].Name != "store 1" {
		t.Fatalf("found %v, want store 1 with pid %d", found, c.Pid())
	}
	elsewhere := ours
	elsewhere.Path = "/somewhere/else/miruvor-other-daemon"
	if found := proc.Find([]proc.Spec{elsewhere}); len(found) != 0 {
		t.Errorf("a process of another binary was taken for ours: %v", found)
	}
	if killed := proc.Stop(context.Background(), 10*time.Second, found...); len(killed) != 0 {
		t.Errorf("had to kill %v", killed)
	}
	if _, ended := c.Ended(); !ended {
		<-c.Done() // reaped a moment later than it was seen to end
	}
}

func TestTheMarkMayBeTwoWords(t *testing.T) {
	s := daemonSpec(t)
	flag, value, _ := strings.Cut(s.Mark, "=")
	s.Args = []string{flag, value}
	c := startSpec(t, s)
	waitForLog(t, c, "up")
	if found := proc.Find([]proc.Spec{s}); len(found) != 1 {
		t.Errorf("found %v", found)
	}
}

func TestOutputIsAppendedToTheLog(t *testing.T) {
	s := spec(t, "writer", `echo once`)
	for range 2 {
		c := startSpec(t, s)
		<-c.Done()
	}
	if got := read(t, s.Log); got != "once\nonce\n" {
		t.Errorf("the log holds %q", got)
	}
}

func TestLogRotationBoundsFilesWhileTheChildWrites(t *testing.T) {
	c := start(t, "chatty", `while :; do echo 0123456789012345678901234567890123456789; done`)
	ctx, cancel := context.WithCancel(context.Background())
	rotated := make(chan error, 1)
	r := proc.Rotation{MaxBytes: 4 << 10, Keep: 2, Every: time.Millisecond}
	go func() { rotated <- r.Run(ctx, []string{c.Spec.Log}) }()

	waittest.Until(t, "there are two old files", func() bool { return exists(c.Spec.Log+".2") && exists(c.Spec.Log+".1") })
	cancel()
	if err := <-rotated; err != nil {
		t.Fatal(err)
	}
	waittest.Until(t, "the child writes on", func() bool { return len(read(t, c.Spec.Log)) > 0 })
	if exists(c.Spec.Log + ".3") {
		t.Error("more files than asked for")
	}
	if how, ended := c.Ended(); ended {
		t.Errorf("the child ended: %s", how)
	}
}

func TestTailReturnsTheLastLines(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(log, []byte(strings.Repeat("early\n", 10_000)+"a\nb\nc\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := proc.Tail(log, 2); got != "b\nc" {
		t.Errorf("tail is %q", got)
	}
	if got := proc.Tail(log+".absent", 2); got != "" {
		t.Errorf("tail of nothing is %q", got)
	}
}

func TestACommandIsQuotedForTheShell(t *testing.T) {
	words := []string{"plain", "", "two words", "it's", `$HOME "x" \n`, "a;b|c", "--flag=/a/b-c_d.e:1,2"}
	s := proc.Spec{Path: "printf", Args: append([]string{`%s\n`}, words...)}
	out, err := exec.Command("/bin/sh", "-c", s.Command()).Output()
	if err != nil {
		t.Fatal(err)
	}
	if want := strings.Join(words, "\n") + "\n"; string(out) != want {
		t.Errorf("%s gives %q, want %q", s.Command(), out, want)
	}
}

func spec(t *testing.T, name, script string) proc.Spec {
	dir := t.TempDir()
	return proc.Spec{
		Name: name, Path: "/bin/sh", Args: []string{"-c", script},
		Mark: "--data-dir=" + dir, Log: filepath.Join(dir, "logs", "child.log"),
	}
}

func start(t *testing.T, name, script string) *proc.Child {
	t.Helper()
	return startSpec(t, spec(t, name, script))
}

func startSpec(t *testing.T, s proc.Spec) *proc.Child {
	t.Helper()
	c, err := proc.Start(s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { proc.Stop(context.Background(), 0, c.Running()) })
	return c
}

// daemonSpec runs this test binary as a daemon.
func daemonSpec(t *testing.T) proc.Spec {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv(asDaemon, "1")
	s := spec(t, "store 1", "")
	s.Path = self
	return s
}

func waitForLog(t *testing.T, c *proc.Child, text string) {
	t.Helper()
	waittest.Until(t, "the log says "+text, func() bool {
		log, _ := os.ReadFile(c.Spec.Log)
		return bytes.Contains(log, []byte(text))
	})
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
