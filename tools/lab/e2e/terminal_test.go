package e2e

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// inTerminal runs a shell script on a pseudo-terminal that answers no queries, and returns the
// terminal's keyboard and screen. typed is waiting when the script starts.
func (c *cluster) inTerminal(typed, script string) *os.File {
	t := c.t
	t.Helper()
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Skipf("needs a pseudo-terminal: %v", err)
	}
	terminal := os.NewFile(uintptr(fd), "terminal")
	t.Cleanup(func() { terminal.Close() })
	terminal.SetDeadline(time.Now().Add(time.Minute))
	unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 40, Col: 120})
	number, _ := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	device, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer device.Close()
	terminal.WriteString(typed)
	shell := exec.CommandContext(t.Context(), "sh", "-c", script)
	shell.Env = []string{"TERM=xterm-256color", "PATH=" + built(t, ""), "MIRUVOR_ENDPOINTS=" + c.router.addr}
	shell.Stdin, shell.Stdout, shell.Stderr = device, device, device
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { shell.Wait() })
	return terminal
}

// awaitText returns what the screen gets up to a text.
func awaitText(t *testing.T, screen io.Reader, text string) string {
	t.Helper()
	var shown strings.Builder
	for !strings.HasSuffix(shown.String(), text) {
		if _, err := io.CopyN(&shown, screen, 1); err != nil {
			t.Fatalf("no %q in %q: %v", text, &shown, err)
		}
	}
	return shown.String()
}

func TestEndToEndCtrlCEndsAConfirmation(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2)
	c.ctl("kv", "put", "k", "kept")
	screen := c.inTerminal("", `trap : INT; miructl kv del-range --all; echo "exit code $?"`)
	awaitText(t, screen, "to go on: ")
	screen.WriteString("\x03")
	awaitText(t, screen, "exit code 130")
	if got := c.ctl("kv", "get", "k"); got != "kept\n" {
		t.Errorf("the key has the value %q", got)
	}
}

func TestEndToEndOnlyWatchTouchesTheTerminal(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2)
	const value = "\x1b[2J"
	c.ctl("kv", "put", "k", value)
	if got := c.ctl("kv", "get", "k"); got != value+"\n" {
		t.Errorf("a pipe gets %q", got)
	}
	screen := c.inTerminal("pasted\n", `miructl kv get k; miructl kv scan --format csv; read line; echo "the shell read $line"`)
	if shown := awaitText(t, screen, "the shell read pasted"); strings.Contains(shown, "\x1b") || strings.Count(shown, `\u001b[2J`) != 2 {
		t.Errorf("a terminal gets %q", shown)
	}

	screen = c.inTerminal("", `miructl watch; echo "exit code $?"`)
	awaitText(t, screen, "LEADERS")
	screen.WriteString("s")
	awaitText(t, screen, "7fffffff")
	screen.WriteString("q")
	awaitText(t, screen, "exit code 0")
}
