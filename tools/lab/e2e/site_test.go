package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/netnstest"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// site is a network of machines on which the manual's commands run as printed. Machine N has the address 10.0.0.N, the
// package's programs and units, and its own /etc, /var and /dev/shm. The scripts in testdata/site stand in for systemd,
// ssh and sudo. The network has no route to the outside.
type site struct {
	t   *testing.T
	dir string
}

// newSite runs the test again in namespaces. It returns nil to the first run, which then has nothing left to do.
func newSite(t *testing.T) *site {
	t.Helper()
	built(t, "")
	dir := netnstest.Enter(t, 15*time.Minute, t.Skipf)
	if dir == "" {
		return nil
	}
	s := &site{t, dir}
	syscall.Umask(0o022)
	s.outside(`cp -r testdata/site "$SITE/programs"; cp -r ` + deployDir + `/systemd "$SITE/units"; chmod -R a+rx "$SITE/programs"
		mkdir -p "$SITE/mnt/backups"; mount -t tmpfs tmpfs "$SITE/mnt/backups"
		ip link add switch type bridge; ip link set switch up`)
	t.Cleanup(func() {
		logs, _ := filepath.Glob(dir + "/*/var/log/miruvor-*")
		for _, log := range logs {
			if t.Failed() {
				t.Logf("%s:\n%s", strings.TrimPrefix(log, dir), proc.Tail(log, 8))
			}
		}
	})
	return s
}

func addressOf(machine int) string { return fmt.Sprint("10.0.0.", machine) }

// deploy follows deploy.md on three new machines. Machine N gets store N. The flags are added to `cluster init`.
func (s *site) deploy(flags ...string) {
	s.t.Helper()
	for machine := 1; machine <= 3; machine++ {
		s.addMachine(machine)
		s.on(machine, "touch /run/hold-miruvor-kvnode")
	}
	s.on(1, s.runbook("deploy.md", "2. Write the bundles").take("miructl cluster init").command+" "+strings.Join(flags, " "))
	s.runbook("deploy.md", "3. Install the bundles").finish()
	for machine := 1; machine <= 3; machine++ {
		s.on(machine, "rm /run/hold-miruvor-kvnode")
		s.await(1, "miructl store ls | grep -F "+addressOf(machine))
	}
	s.runbook("deploy.md", "4. Check").finish()
}

// addMachine boots an empty machine that has the package.
func (s *site) addMachine(machine int) {
	s.t.Helper()
	if _, err := os.Stat(filepath.Join(s.dir, addressOf(machine))); err == nil {
		s.t.Fatalf("machine %d exists", machine)
	}
	s.boot(machine)
}

// boot switches a machine on, and starts its enabled services.
func (s *site) boot(machine int) {
	s.t.Helper()
	s.outside(fmt.Sprintf(`setsid -f unshare --mount --net "$SITE/programs/boot" %s %q`, addressOf(machine), built(s.t, "")))
	s.await(machine, "systemctl start $(ls /etc/systemd/enabled)")
}

// powerOff ends all processes of some machines, and empties their /dev/shm. Their peers see no connection close. Unlike
// a power failure, it loses no unsynced write.
func (s *site) powerOff(machines ...int) {
	s.t.Helper()
	for _, machine := range machines {
		s.on(machine, "ip link delete eth0")
	}
	for _, machine := range machines {
		s.endProcesses(machine)
	}
}

func (s *site) endProcesses(machine int) {
	s.t.Helper()
	pidFile := filepath.Join(s.dir, addressOf(machine), "pid")
	holder, _ := os.ReadFile(pidFile)
	network, err := os.Readlink("/proc/" + strings.TrimSpace(string(holder)) + "/ns/net")
	if err != nil {
		s.t.Fatal(err)
	}
	eventually(s.t, time.Minute, "the machine's processes to end", func() (left error) {
		links, _ := filepath.Glob("/proc/[0-9]*/ns/net") // only the site's processes, which have their own /proc
		for _, link := range links {
			if its, _ := os.Readlink(link); its == network {
				pid, _ := strconv.Atoi(strings.Split(link, "/")[2])
				_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
				left = fmt.Errorf("process %d runs", pid)
			}
		}
		return left
	})
	if err := os.Remove(pidFile); err != nil {
		s.t.Fatal(err)
	}
}

// destroy loses a machine with its disks.
func (s *site) destroy(machine int) {
	s.t.Helper()
	s.powerOff(machine)
	if err := os.RemoveAll(filepath.Join(s.dir, addressOf(machine))); err != nil {
		s.t.Fatal(err)
	}
}

// on runs a command that must succeed, as root in root's home directory, and returns what a terminal would show.
func (s *site) on(machine int, command string) string {
	s.t.Helper()
	output, code := s.try(machine, command)
	if code != 0 {
		s.t.Fatalf("machine %d: %s: exit code %d\n%s", machine, command, code, output)
	}
	return output
}

// await repeats a command until it succeeds.
func (s *site) await(machine int, command string) (output string) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, command, func() error {
		var code int
		if output, code = s.try(machine, command); code != 0 {
			return fmt.Errorf("exit code %d\n%s", code, output)
		}
		return nil
	})
	return output
}

func (s *site) try(machine int, command string) (output string, code int) {
	s.t.Helper()
	cmd := s.command(machine, command)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		s.t.Fatalf("%s: %v", command, err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func (s *site) command(machine int, command string) *exec.Cmd {
	cmd := exec.CommandContext(s.t.Context(), "timeout", "--foreground", "4m", s.dir+"/programs/ssh", addressOf(machine), command)
	cmd.Env, cmd.WaitDelay = append(os.Environ(), "SITE="+s.dir), time.Second
	return cmd
}

// outside runs a script that belongs to no machine.
func (s *site) outside(script string) {
	s.t.Helper()
	if output, code := (shell{env: append(os.Environ(), "SITE="+s.dir)}).run(s.t, "set -e; "+script); code != 0 || output != "" {
		s.t.Fatalf("%s: exit code %d\n%s", script, code, output)
	}
}
