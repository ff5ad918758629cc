package chart

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// imageUser is the user and group of the Dockerfile.
const imageUser = 7400

// host runs containers on a bridge that has no route to the outside.
type host struct {
	t          *testing.T
	dir        string
	containers []*container
}

// isolated runs the test again in new namespaces. Its mounts, links and processes end with them.
func isolated(t *testing.T, test func(*host)) {
	t.Parallel()
	startIsolated(t, test)()
}

// isolatedAtOnce is for the longest tests, which would prolong the whole run if their turn came late.
func isolatedAtOnce(t *testing.T, test func(*host)) {
	wait := startIsolated(t, test)
	t.Parallel()
	wait()
}

func startIsolated(t *testing.T, test func(*host)) (wait func()) {
	if dir := os.Getenv("CHART_TEST_DIR"); dir != "" {
		syscall.Umask(0o022)
		h := &host{t: t, dir: dir}
		h.sh(`mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /dev/shm; ip link set lo up
			ip link add lan address 02:00:00:00:00:01 up type bridge; ip address add 192.0.2.254/24 dev lan`)
		defer h.showLogs()
		test(h)
		return func() {}
	}
	unshare := func(args ...string) *exec.Cmd {
		return exec.Command("unshare", append([]string{"--mount", "--net", "--pid", "--kill-child", "--mount-proc"}, args...)...)
	}
	if out, err := unshare("sh", "-ec", "ip link add type bridge; ip link add type veth").CombinedOutput(); err != nil {
		t.Skipf("needs iproute2, and root with the right to make namespaces\n%v: %s", err, out)
	}
	cmd := unshare(os.Args[0], "-test.v", "-test.timeout=9m", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "CHART_TEST_DIR="+t.TempDir())
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	check(t, cmd.Start())
	return func() {
		err := cmd.Wait()
		t.Log(&out)
		check(t, err)
	}
}

func (h *host) sh(script string, args ...string) {
	h.t.Helper()
	if out, err := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput(); err != nil {
		h.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func (h *host) showLogs() {
	if !h.t.Failed() {
		return
	}
	for _, c := range h.containers {
		text := c.output()
		h.t.Logf("%s at %s:\n%s", c.name, c.ip, text[max(0, len(text)-1500):])
	}
}

func (h *host) until(what string, try func() error) {
	h.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(250 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			h.t.Fatalf("waiting until %s: %v", what, err)
		}
	}
}

// volume returns a directory that outlives containers.
func (h *host) volume(name string) string {
	dir := filepath.Join(h.dir, name)
	check(h.t, os.MkdirAll(dir, 0o755))
	check(h.t, os.Chown(dir, imageUser, imageUser))
	return dir
}

// container has its own address, and a root directory in which only mounts are writable.
type container struct {
	host           *host
	name, ip, root string
	hostname       string // of the main process; empty keeps that of the host
	user, group    int
	env            []string
	main           *exec.Cmd
}

// create makes a container, and points its DNS name to its new address in all containers.
func (h *host) create(name string) *container {
	ip := fmt.Sprint("192.0.2.", len(h.containers)+1)
	c := &container{host: h, name: name, ip: ip, root: filepath.Join(h.dir, ip), user: imageUser, group: imageUser}
	h.containers = append(h.containers, c)
	h.sh(`ip netns add $1; ip link add v$1 master lan up type veth peer eth0 netns $1
		ip -n $1 address add $1/24 dev eth0; ip -n $1 link set eth0 up; ip -n $1 link set lo up
		mkdir -p "$2/etc" "$2/dev"; cd "$2"; ln -s usr/bin usr/lib usr/lib64 .
		for d in dev/null dev/urandom; do touch $d; mount --bind /$d $d; done`, ip, c.root)
	c.mount("/proc", "/proc", "bind")
	image := os.Getenv("IMAGE_ROOT")
	c.mount(filepath.Join(cmp.Or(image, "/"), "usr"), "/usr", "bind,ro")
	if image == "" {
		c.mount(os.Getenv("MIRUVOR_BIN"), "/usr/local/bin", "bind,ro")
	}
	hosts := "127.0.0.1 localhost\n"
	for _, other := range slices.Backward(h.containers) {
		if entry := " " + other.name + "\n"; !strings.Contains(hosts, entry) {
			hosts += other.ip + entry
		}
	}
	for _, other := range h.containers {
		other.write("/etc/hosts", []byte(hosts), 0o644)
	}
	return c
}

func (c *container) mount(source, target, options string) {
	c.host.sh(`mkdir -p "$2"; mount -t tmpfs -o "$3" "$1" "$2"`, source, c.root+target, options) // bind ignores the type
}

// write replaces a file, owned by root and the container's group.
func (c *container) write(path string, data []byte, mode os.FileMode) {
	t, path := c.host.t, c.root+path
	check(t, os.MkdirAll(filepath.Dir(path), 0o755))
	check(t, os.WriteFile(path+".new", data, mode))
	check(t, os.Chown(path+".new", 0, imageUser))
	check(t, os.Rename(path+".new", path))
}

func (c *container) command(args ...string) *exec.Cmd {
	enter := []string{"--net=/run/netns/" + c.ip, "--root=" + c.root, "--wd=" + c.root, "-S", fmt.Sprint(c.user), "-G", fmt.Sprint(c.group)}
	cmd := exec.Command("nsenter", append(enter, args...)...)
	cmd.Env = append([]string{"PATH=/usr/local/bin:/usr/bin"}, c.env...)
	return cmd
}

func (c *container) start(args []string) {
	output, err := os.Create(c.root + ".log")
	check(c.host.t, err)
	defer output.Close()
	c.main = c.command(args...)
	if c.hostname != "" {
		named := exec.Command("unshare", append([]string{"--uts", "sh", "-ec", `hostname "$0"; exec "$@"`, c.hostname}, c.main.Args...)...)
		named.Env = c.main.Env
		c.main = named
	}
	c.main.Stdout, c.main.Stderr = output, output
	check(c.host.t, c.main.Start())
}

func (c *container) output() string {
	text, _ := os.ReadFile(c.root + ".log") // missing before the start
	return string(text)
}

// logs fails unless the main process has printed want.
func (c *container) logs(want string) error {
	if text := c.output(); !strings.Contains(text, want) {
		return fmt.Errorf("%s: no %q in\n%s", c.name, want, text)
	}
	return nil
}

// prints runs a command, which must succeed and print want.
func (c *container) prints(want string, args ...string) error {
	out, err := c.command(args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %v: %w\n%s", c.name, args, err, out)
	}
	if !strings.Contains(string(out), want) {
		return fmt.Errorf("%s: %v: no %q in\n%s", c.name, args, want, out)
	}
	return nil
}

// stop ends the process. Packets to its address then get no answer.
func (c *container) stop(signal syscall.Signal) {
	check(c.host.t, c.main.Process.Signal(signal))
	if err := c.main.Wait(); err != nil && signal != syscall.SIGKILL {
		c.host.t.Errorf("%s: %v", c.name, err)
	}
	c.host.sh("ip link delete v$1", c.ip)
}

// awaitHealth also requires that the cluster reports no missing protection. It ignores notes, as of
// a store that a busy machine has made unresponsive.
func (c *container) awaitHealth() {
	c.host.t.Helper()
	c.host.until("the cluster is healthy", func() error {
		out, _ := c.command("miructl", "cluster", "health").CombinedOutput()
		if issues, _, _ := strings.Cut(string(out), "note: "); issues != "healthy\nnothing to do\n" {
			return fmt.Errorf("miructl cluster health: %s", out)
		}
		return nil
	})
}
