package playground_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

// One of three stores is killed during a load and restarted with the printed command. No
// acknowledged write is lost, and Ctrl-C stops that store too.
func TestEndToEndALoadSurvivesAStoreCrash(t *testing.T) {
	p := startPlayground(t, "--ephemeral")
	file := filepath.Join(t.TempDir(), "records")
	writeRecords(t, file, 50_000)

	load := p.ctl("kv", "load", file)
	if err := load.Start(); err != nil {
		t.Fatal(err)
	}
	victim := p.ready.Stores[1]
	waittest.Until(t, "some records are loaded", func() bool { return p.run(t, "kv", "scan", "--keys-only", "--limit", "1", "--prefix", "record/") != "" })
	kill(t, victim.PID)
	p.waitSays(t, fmt.Sprintf("store 2 (pid %d) ended: signal: killed", victim.PID))
	p.waitSays(t, victim.Command)
	if err := load.Wait(); err != nil {
		t.Fatalf("load: %v\n%s", err, load.Stderr)
	}

	again := exec.Command("/bin/sh", "-c", "exec "+victim.Command)
	if err := again.Start(); err != nil {
		t.Fatal(err)
	}
	p.waitSays(t, fmt.Sprintf("store 2 is back (pid %d)", again.Process.Pid))
	p.run(t, "kv", "verify", file)
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got := p.run(t, "kv", "scan", "--prefix", "record/"); got != string(want) {
		t.Errorf("a scan prints %d bytes, the file has %d", len(got), len(want))
	}

	// A busy machine can keep a store from stopping within its grace period. The playground then kills it, and says so.
	p.stop(t)
	reportedKill := regexp.MustCompile(`were killed: .*store 2`).MatchString(p.out.String())
	if err := again.Wait(); err != nil && !reportedKill {
		t.Errorf("the store that was started by hand: %v", err)
	}
	for _, s := range p.ready.Stores {
		if exists(s.DataDir) || exists(s.LogDir) {
			t.Errorf("store %d left data of an ephemeral playground behind", s.ID)
		}
	}
}

// Shards also elect leaders without it.
func TestEndToEndReadsAndWritesContinueWithoutThePlacementDriver(t *testing.T) {
	p := startPlayground(t, "--ephemeral")
	file := filepath.Join(t.TempDir(), "records")
	writeRecords(t, file, 10_000)

	kill(t, p.ready.PD[0].PID)
	p.waitSays(t, "placement driver (pid "+strconv.Itoa(p.ready.PD[0].PID)+") ended")
	p.run(t, "kv", "load", file)
	kill(t, p.ready.Stores[2].PID) // it leads some of the shards
	p.run(t, "kv", "verify", file)
	p.run(t, "kv", "load", file)
	p.interrupt(t)
}

// All processes are killed during a load and restarted. No acknowledged write is lost.
func TestEndToEndEveryProcessDiesAtOnce(t *testing.T) {
	p := startPlayground(t, "--ephemeral")
	file := filepath.Join(t.TempDir(), "records")
	writeRecords(t, file, 10_000)
	p.run(t, "kv", "load", file)
	p.run(t, "kv", "del", "record/000000")

	load := p.ctl("kv", "load", file)
	if err := load.Start(); err != nil {
		t.Fatal(err)
	}
	waittest.Until(t, "the load has begun", func() bool { return p.run(t, "kv", "scan", "--keys-only", "--prefix", "record/000000") != "" })
	kill(t, p.ready.Routers[0].PID)
	kill(t, p.ready.PD[0].PID)
	for _, s := range p.ready.Stores {
		kill(t, s.PID)
	}
	for _, command := range p.commands(t) {
		again := exec.Command("/bin/sh", "-c", "exec "+command)
		if err := again.Start(); err != nil {
			t.Fatal(err)
		}
		go func() { _ = again.Wait() }()
	}
	if err := load.Wait(); err != nil {
		t.Fatalf("the load did not live through it: %v\n%s", err, load.Stderr)
	}
	p.run(t, "kv", "verify", file)
	p.interrupt(t)
}

func TestEndToEndDataOutlivesThePlayground(t *testing.T) {
	dir := t.TempDir()
	args := []string{"--data-dir", dir, "--port-base", freeBase(t), "--stores", "1", "--shards", "4"}
	t.Cleanup(func() { removeRaftLogs(dir) })

	first := startPlayground(t, args...)
	first.run(t, "kv", "put", "hello", "again")
	first.waitSays(t, "demo.token")
	token := filepath.Join(dir, "demo.token")
	// The second playground does not know this password.
	password := filepath.Join(t.TempDir(), "password")
	os.WriteFile(password, []byte("secret"), 0o600)
	first.run(t, "user", "add", "admin", "--role", "admin", "--new-password-file", password)
	first.run(t, "auth", "enable", "--password-file", password)
	first.interrupt(t)

	second := startPlayground(t, args...)
	if got := second.run(t, "kv", "get", "hello", "--password-file", password); got != "again\n" {
		t.Errorf("hello holds %q", got)
	}
	if err := second.ctl("kv", "get", "hello", "--token-file", token).Run(); err == nil {
		t.Error("the token of the sample namespace reads the root")
	}
	if !strings.Contains(second.out.String(), "from an earlier run") {
		t.Errorf("printed\n%s", second.out)
	}
	refuse(t, "another playground runs in "+dir, args...)
	second.interrupt(t)
}

// A killed parent leaves its children running. The next start lists them, changes nothing, and
// prints the command that stops them.
func TestEndToEndOrphansAreReported(t *testing.T) {
	dir := t.TempDir()
	args := []string{"--data-dir", dir, "--port-base", freeBase(t), "--stores", "1", "--shards", "2"}
	t.Cleanup(func() { removeRaftLogs(dir) })

	first := startPlayground(t, args...)
	kill(t, first.cmd.Process.Pid)
	_ = first.cmd.Wait()

	said := refuse(t, "store 1 (pid "+strconv.Itoa(first.ready.Stores[0].PID)+")", args...)
	stop := regexp.MustCompile(`(?m)^ +(kill [0-9 ]+)$`).FindStringSubmatch(said)
	if stop == nil {
		t.Fatalf("no command to stop them in\n%s", said)
	}
	if got := first.run(t, "kv", "get", "hello"); got != "world\n" {
		t.Errorf("the orphans were touched: %q", got)
	}
	if out, err := exec.Command("/bin/sh", "-c", stop[1]).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", stop[1], err, out)
	}
	for _, pid := range []int{first.ready.PD[0].PID, first.ready.Stores[0].PID, first.ready.Routers[0].PID} {
		waittest.Until(t, "an orphan has ended", func() bool { return ended(pid) })
	}
	second := startPlayground(t, args...)
	if got := second.run(t, "kv", "get", "hello"); got != "world\n" {
		t.Errorf("after the orphans: %q", got)
	}
	second.waitSays(t, "demo.token") // the token of the first run is still valid
	// Without the sample namespace, the data is like that of an earlier release.
	second.run(t, "namespace", "rm", "demo", "--yes")
	second.interrupt(t)
	second = startPlayground(t, args...)
	second.waitSays(t, "demo.token")
	second.interrupt(t)
}

func TestEndToEndAPortInUseIsReportedBeforeStarting(t *testing.T) {
	base := freeBase(t)
	n, _ := strconv.Atoi(base)
	taken := fmt.Sprintf("127.0.0.1:%d", n+210)
	l, err := net.Listen("tcp", taken)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dir := t.TempDir()
	t.Cleanup(func() { removeRaftLogs(dir) })

	said := refuse(t, taken, "--data-dir", dir, "--port-base", base)
	for _, want := range []string{"store 1: ", "--port-base", "pid " + strconv.Itoa(os.Getpid())} {
		if !strings.Contains(said, want) {
			t.Errorf("%q is not in\n%s", want, said)
		}
	}
	if exists(filepath.Join(dir, "logs")) {
		t.Error("something was started")
	}
}

// running is a playground that is ready.
type running struct {
	cmd   *exec.Cmd
	out   *output
	file  string
	ready launch.Ready
}

// output is written by a process and read meanwhile.
type output struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// binaries skips the test unless make e2e says where they are.
func binaries(t *testing.T) string {
	t.Helper()
	dir := os.Getenv("MIRUVOR_BIN")
	if dir == "" {
		t.Skip("needs the built binaries: make e2e")
	}
	return dir
}

func startPlayground(t *testing.T, args ...string) *running {
	t.Helper()
	p := &running{file: filepath.Join(t.TempDir(), "ready.json"), out: new(output)}
	p.cmd = exec.Command(filepath.Join(binaries(t), "miructl"), append([]string{"playground", "--ready-file", p.file}, args...)...)
	p.cmd.Stdout, p.cmd.Stderr = p.out, p.out
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if p.cmd.ProcessState == nil {
			_ = p.cmd.Process.Signal(syscall.SIGTERM)
			_ = p.cmd.Wait()
		}
	})
	waittest.Until(t, "the playground is ready", func() bool { return exists(p.file) || ended(p.cmd.Process.Pid) })
	text, err := os.ReadFile(p.file)
	if err != nil {
		t.Fatalf("the playground did not start: %v\n%s", err, p.out)
	}
	if err := json.Unmarshal(text, &p.ready); err != nil {
		t.Fatal(err)
	}
	return p
}

// interrupt presses Ctrl-C and holds the playground to its 5 s.
func (p *running) interrupt(t *testing.T) {
	t.Helper()
	if took := p.stop(t); took > 5*time.Second {
		t.Errorf("stopping took %v", took)
	}
}

// stop presses Ctrl-C, and checks that the playground leaves no process behind.
func (p *running) stop(t *testing.T) time.Duration {
	t.Helper()
	if err := p.cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	took, err := p.ends(func() {})
	if err != nil {
		t.Errorf("ended with %v\n%s", err, p.out)
	}
	if exists(p.file) {
		t.Error("the ready file is still there")
	}
	p.expectAllExited(t)
	return took
}

// ends waits for the exit, acting ten times a second, and returns how long that took. It
// counts steps, so a pause of the machine adds no time.
func (p *running) ends(meanwhile func()) (took time.Duration, err error) {
	const step = 100 * time.Millisecond
	over := make(chan error, 1)
	go func() { over <- p.cmd.Wait() }()
	for {
		select {
		case err := <-over:
			return took, err
		case <-time.After(step):
			took += step
			meanwhile()
		}
	}
}

// expectAllExited checks every process that the playground started.
func (p *running) expectAllExited(t *testing.T) {
	t.Helper()
	pids := map[string]int{"placement driver": p.ready.PD[0].PID, "router": p.ready.Routers[0].PID}
	for _, s := range p.ready.Stores {
		pids[fmt.Sprintf("store %d", s.ID)] = s.PID
	}
	for name, pid := range pids {
		if !ended(pid) {
			t.Errorf("%s (pid %d) still runs", name, pid)
		}
	}
}

func (p *running) ctl(args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(os.Getenv("MIRUVOR_BIN"), "miructl"), append(args, "--endpoints", p.ready.Routers[0].GRPC)...)
	cmd.Stderr = new(bytes.Buffer)
	return cmd
}

func (p *running) run(t *testing.T, args ...string) string {
	t.Helper()
	cmd := p.ctl(args...)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("miructl %v: %v\n%s%s", args, err, out, cmd.Stderr)
	}
	return string(out)
}

// commands are those that the playground printed for the processes that ended.
func (p *running) commands(t *testing.T) []string {
	t.Helper()
	var found []string
	waittest.Until(t, "there is a command for each of five processes", func() bool {
		found = nil
		for _, m := range regexp.MustCompile(`(?m)^ {4}(/\S*/miruvor-\S+ .*)$`).FindAllStringSubmatch(p.out.String(), -1) {
			found = append(found, m[1])
		}
		return len(found) == 5
	})
	return found
}

func (p *running) waitSays(t *testing.T, text string) {
	t.Helper()
	waittest.Until(t, "the playground says "+text, func() bool { return strings.Contains(p.out.String(), text) })
}

// refuse expects that a start fails, and returns what it said.
func refuse(t *testing.T, want string, args ...string) string {
	t.Helper()
	cmd := exec.Command(filepath.Join(binaries(t), "miructl"), append([]string{"playground"}, args...)...)
	out, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(out), want) {
		t.Errorf("error %v, and %q is not in\n%s", err, want, out)
	}
	return string(out)
}

func writeRecords(t *testing.T, file string, n int) {
	t.Helper()
	var b bytes.Buffer
	for i := range n {
		fmt.Fprintf(&b, "record/%06d\tvalue \\x00\\t%d %s\n", i, i, strings.Repeat("x", i%100))
	}
	if err := os.WriteFile(file, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
}

// freeBase finds a --port-base, and reserves its ports.
func freeBase(t *testing.T) string {
	t.Helper()
	for range 1000 {
		base := 20_000 + 10*rand.IntN(900)
		var ports []int
		// These are the ports of the router, the placement driver and three stores.
		for _, offset := range []int{0, 1, 2, 3, 4, 5, 6, 7, 110, 111, 112, 113, 210, 211, 220, 221, 230, 231} {
			ports = append(ports, base+offset)
		}
		if listen.Reserve(ports...) {
			return strconv.Itoa(base)
		}
	}
	t.Fatal("no free ports")
	return ""
}

// removeRaftLogs removes what the data directory of a test keeps in memory.
func removeRaftLogs(dir string) {
	if place, err := os.ReadFile(filepath.Join(dir, "raft-logs")); err == nil {
		_ = os.RemoveAll(strings.TrimSpace(string(place)))
	}
}

func kill(t *testing.T, pid int) {
	t.Helper()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
}

// ended counts a zombie as ended: its parent may be an init that reaps late.
func ended(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err != nil || strings.Contains(string(stat), ") Z ")
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
