package redistest

import (
	"bytes"
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/net/listen"
)

// Redis70 is like Redis, but also skips the test unless the server is Redis 7.0. A test needs it to compare whole
// replies, because other releases word errors, print numbers and flag commands differently.
func Redis70(t testing.TB) string {
	t.Helper()
	addr := Redis(t)
	if !isRedis70() {
		t.Skip("this comparison needs Redis 7.0, as in Debian 12, and the redis-server in PATH is another release")
	}
	return addr
}

var isRedis70 = sync.OnceValue(func() bool {
	version, _ := exec.Command("redis-server", "--version").Output() // the program has already run once
	return bytes.Contains(version, []byte(" v=7.0."))
})

// Redis starts an empty redis-server, and returns its address. The test is skipped if redis-server is not installed.
// The given flags override the defaults.
func Redis(t testing.TB, flags ...string) string {
	t.Helper()
	path, err := exec.LookPath("redis-server")
	if err != nil {
		t.Skip("redis-server is not installed: scripts/redis-tools installs it (Debian: apt-get install redis-server redis-tools)")
	}
	ports, err := listen.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	port := ports[0]
	var out bytes.Buffer
	cmd := exec.Command(path, "--port", strconv.Itoa(port), "--bind", "127.0.0.1", "--save", "",
		"--dir", t.TempDir(), "--enable-debug-command", "no", "--loglevel", "warning")
	cmd.Args = append(cmd.Args, flags...)
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		nc, err := net.Dial("tcp", addr)
		if err == nil {
			_ = nc.Close()
			return addr
		}
		if time.Now().After(deadline) {
			t.Fatal(fmt.Errorf("redis-server does not answer: %w\n%s", err, out.Bytes()))
		}
	}
}
