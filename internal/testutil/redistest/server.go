package redistest

import (
	"bytes"
	"fmt"
	"net"
	"os/exec"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/net/listen"
)

// A test that lacks its server is skipped with one of these messages. The summary of `make test` counts skipped tests
// by their message, so they contain nothing that varies.
const (
	// NeedsRedis is for a test that Debian's redis-server satisfies.
	NeedsRedis = "needs redis-server 7.0: run scripts/redis-tools"
	// NeedsNewer is for a test of what Redis 7.0 lacks.
	NeedsNewer = "needs Redis 8.8 or Valkey 9.1 as redis-server: install redis-server or valkey-server from conda-forge"
)

const redis70 = "Redis 7.0"

// Redis70 is like Redis, but also skips the test unless the server is Redis 7.0. A test needs it to compare whole
// replies, because other releases word errors, print numbers and flag commands differently.
func Redis70(t testing.TB) string {
	t.Helper()
	needRelease(t, redis70)
	return Redis(t)
}

func needRelease(t testing.TB, name string) {
	t.Helper()
	switch {
	case name == release():
	case name == redis70:
		t.Skip(NeedsRedis)
	default:
		t.Skip(NeedsNewer)
	}
}

// release names the redis-server in PATH, as in "Redis 7.0" or "Valkey 9.1". It returns "" if there is none.
var release = sync.OnceValue(func() string {
	version, _ := exec.Command("redis-server", "--version").Output() // a missing program prints nothing
	m := regexp.MustCompile(`^(\w+) server v=(\d+\.\d+)\.`).FindStringSubmatch(string(version))
	if m == nil {
		return ""
	}
	return m[1] + " " + m[2]
})

// Redis starts an empty redis-server, and returns its address. The test is skipped if redis-server is not installed.
// The given flags override the defaults.
func Redis(t testing.TB, flags ...string) string {
	t.Helper()
	path, err := exec.LookPath("redis-server")
	if err != nil {
		t.Skip(NeedsRedis)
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
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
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
