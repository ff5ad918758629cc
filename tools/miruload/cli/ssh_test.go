package cli_test

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/netnstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// SSH_STORES, such as 3,6,9,12, selects the long form.
func TestEndToEndCapacityOverSSH(t *testing.T) {
	dir := inNamespaces(t)
	if dir == "" {
		return
	}
	sizes := os.Getenv("SSH_STORES")
	n := newNetwork(t, dir, strings.Split(cmp.Or(sizes, "3"), ","))

	run := n.start("--stores="+cmp.Or(sizes, "3"), "--window=100ms")
	<-run.Done()
	report, _ := os.ReadFile(filepath.Join(dir, "capacity.md"))
	for _, want := range []string{"Capacity for gets", "Capacity for puts", "Capacity for transfers", n.hosts[len(n.hosts)-1] + " (cores: "} {
		if how, _ := run.Ended(); how != "exit status 0" || !strings.Contains(string(report), want) {
			t.Fatalf("%s, and the report lacks %q:\n%s\n%s", how, want, report, proc.Tail(run.Spec.Log, 30))
		}
	}
	if left := n.leftovers(); len(left) > 0 {
		t.Fatalf("a complete run has left %q", left)
	}

	// Ctrl-C signals the process group.
	run = n.startAndAwaitRouter()
	if err := syscall.Kill(-run.Pid(), syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	<-run.Done()
	if how, _ := run.Ended(); how != "exit status 130" || len(n.leftovers()) > 0 {
		t.Fatalf("Ctrl-C ended in %s, and has left %q\n%s", how, n.leftovers(), proc.Tail(run.Spec.Log, 30))
	}

	if sizes != "" {
		run = n.startAndAwaitRouter()
		if err := run.Signal(syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		waittest.Until(t, "the machines clean up after a killed miruload", func() bool { return len(n.leftovers()) == 0 })
	}
}

// inNamespaces calls [netnstest.Enter] if the test has what it needs.
func inNamespaces(t *testing.T) string {
	t.Helper()
	if os.Getenv("MIRUVOR_BIN") == "" {
		t.Skip("needs the built binaries: make e2e")
	}
	cannotRun := t.Skipf
	if os.Getenv("SSH_STORES") != "" { // make release-check would count a skipped test as passed
		cannotRun = t.Fatalf
	}
	for _, program := range []string{"ssh", "ssh-keygen", sshd} {
		if _, err := exec.LookPath(program); err != nil {
			cannotRun("needs OpenSSH's client and server: %v", err)
		}
	}
	return netnstest.Enter(t, 9*time.Minute, cannotRun)
}

const sshd = "/usr/sbin/sshd"

// network is a bridge without a route to the outside, and machines that each have an sshd.
type network struct {
	t         *testing.T
	dir       string
	remoteDir string
	hosts     []string
}

func newNetwork(t *testing.T, dir string, sizes []string) *network {
	n := &network{t: t, dir: dir, remoteDir: filepath.Join(dir, `it's "a" dir; $(false)`)}
	n.sh(`mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /dev/shm; mkdir /run/sshd "$1" tmp
		ip link set lo up; ip link add lan address 02:00:00:00:00:01 up type bridge; ip address add 192.0.2.254/24 dev lan
		ssh-keygen -q -t ed25519 -N '' -f host; ssh-keygen -q -t ed25519 -N '' -f user
		echo "* $(cat host.pub)" >known
		printf '%s\n' "HostKey $PWD/host" "AuthorizedKeysFile $PWD/user.pub" "SetEnv HOME=$PWD" 'StrictModes no' 'PidFile none' \
			'PasswordAuthentication no' 'KexAlgorithms curve25519-sha256' >sshd_config
		printf '%s\n' "IdentityFile $PWD/user" 'IdentitiesOnly yes' 'IdentityAgent none' "UserKnownHostsFile $PWD/known" >ssh_config`, n.remoteDir)
	machines := 0
	for _, text := range sizes {
		stores, err := strconv.Atoi(text)
		if err != nil {
			t.Fatalf("SSH_STORES: %v", err)
		}
		machines = max(machines, stores)
	}
	for i := range machines {
		ip := fmt.Sprint("192.0.2.", i+1)
		n.hosts = append(n.hosts, "root@"+ip)
		n.sh(`ip netns add $1; ip link add v$1 master lan up type veth peer eth0 netns $1
			ip -n $1 address add $1/24 dev eth0; ip -n $1 link set eth0 up; ip -n $1 link set lo up
			nsenter --net=/run/netns/$1 $2 -f "$PWD/sshd_config" -E "$PWD/sshd-$1.log"`, ip, sshd)
		waittest.Until(t, "sshd listens", func() bool {
			return strings.Contains(proc.Tail(filepath.Join(dir, "sshd-"+ip+".log"), 10), "Server listening on 0.0.0.0")
		})
	}
	return n
}

func (n *network) sh(script string, args ...string) {
	n.t.Helper()
	cmd := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...)
	cmd.Dir = n.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		n.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func (n *network) start(args ...string) *proc.Child {
	n.t.Helper()
	bin := os.Getenv("MIRUVOR_BIN")
	n.t.Setenv("TMPDIR", filepath.Join(n.dir, "tmp"))
	child, err := proc.Start(proc.Spec{
		Name: "miruload", Path: filepath.Join(bin, "miruload"), Log: filepath.Join(n.dir, "miruload.log"),
		Args: append([]string{
			"capacity", "--hosts=" + strings.Join(n.hosts, ","), "--ssh-config=" + filepath.Join(n.dir, "ssh_config"), "--insecure",
			"--remote-bin-dir=" + bin, "--remote-dir=" + n.remoteDir, "--dir=" + n.dir,
			"--rounds=1", "--shards-per-store=1", "--callers-per-store=2", "--keys-per-store=20", "--only=gets,puts,transfers",
		}, args...),
	})
	if err != nil {
		n.t.Fatal(err)
	}
	return child
}

// startAndAwaitRouter returns a run that would last for an hour.
func (n *network) startAndAwaitRouter() *proc.Child {
	n.t.Helper()
	run := n.start("--stores=3", "--window=1h")
	waittest.Until(n.t, "the last daemon runs", func() bool {
		return slices.ContainsFunc(n.leftovers(), func(path string) bool { return strings.HasSuffix(path, "/miruvor-router") })
	})
	return run
}

// leftovers lists the daemons that run, and the first two levels of their directories.
func (n *network) leftovers() (left []string) {
	for _, parent := range []string{n.remoteDir, "/dev/shm"} {
		for _, levels := range []string{"/*", "/*/*"} {
			found, _ := filepath.Glob(parent + levels)
			left = append(left, found...)
		}
	}
	processes, _ := filepath.Glob("/proc/[0-9]*/exe")
	for _, link := range processes {
		if program, _ := os.Readlink(link); strings.HasPrefix(filepath.Base(program), "miruvor-") {
			left = append(left, program)
		}
	}
	return left
}
