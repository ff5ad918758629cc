package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/netnstest"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

func TestEndToEndInternalPortsStayOnLoopbackUnlessTold(t *testing.T) {
	for _, line := range []string{
		"miruvor-kvnode --addr=192.0.2.1:7610", "miruvor-kvnode --addr=:7610 --advertise-addr=kv.test:7610", "miruvor-pd --addr=192.0.2.1:7510",
		"miruvor-pd --etcd-client-addr=192.0.2.1:7511", "miruvor-pd --etcd-peer-addr=192.0.2.1:7512",
	} {
		words := strings.Fields(line + " --print-config --data-dir=" + t.TempDir())
		cmd := exec.Command(built(t, words[0]), words[1:]...)
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 2 || !strings.Contains(string(out), "or --insecure if you trust the network") {
			t.Errorf("%s: %s", line, out)
		}
		if out, err := exec.Command(built(t, words[0]), append(words[1:], "--insecure")...).CombinedOutput(); err != nil {
			t.Errorf("%s --insecure: %v: %s", line, err, out)
		}
	}
}

// A cluster runs on one host, and a client on another.
func TestEndToEndARouterWithoutUsersRefusesOtherMachines(t *testing.T) {
	dir := netnstest.Enter(t, 5*time.Minute, t.Skipf)
	if dir == "" {
		return
	}
	network := netnstest.NewNetwork(t, 0)
	server, other := network.AddHost("a"), network.AddHost("a")
	start := func(name string, d launch.Daemon, flags ...string) string {
		p := newDaemon(t, name, filepath.Join(dir, name), d, append(flags, "--memory=1GiB", "--cores=1")...)
		p.spec.Path, p.spec.Args = server.Command(p.spec.Path, p.spec.Args)
		p.start()
		return d.Addr
	}
	expect := func(from *netnstest.Host, line, want string) (stdout string) {
		t.Helper()
		eventually(t, time.Minute, line+" to print "+want, func() error {
			path, args := from.Command(built(t, "miructl"), strings.Fields(line))
			cmd, stderr := exec.Command(path, args...), &strings.Builder{}
			cmd.Stderr = stderr
			out, _ := cmd.Output()
			stdout = string(out)
			if printed := stdout + stderr.String(); !strings.Contains(printed, want) {
				return errors.New(printed)
			}
			return nil
		})
		return stdout
	}
	local, public := &launch.Planner{BinDir: built(t, ""), NextPort: 7000}, plannerOn(t, server, 7400)
	pd := start("pd", local.Driver(launch.Daemon{DataDir: filepath.Join(dir, "pd"), InitialStores: 3, Shards: 1}))
	for _, name := range []string{"store-1", "store-2", "store-3"} {
		start(name, local.Store(launch.Daemon{DataDir: filepath.Join(dir, name), PD: pd}))
	}
	guarded := " --endpoints " + start("guarded", public.Router(launch.Daemon{PD: pd}))
	told := " --endpoints " + start("told", public.Router(launch.Daemon{PD: pd}), "--insecure")

	expect(other, "kv put greeting hello"+told, "version")
	expect(other, "kv get greeting"+told, "hello")
	expect(other, "kv get greeting"+guarded, "start the router with --insecure")

	// The same router follows the users as they are added, enabled and disabled.
	file, atDriver := filepath.Join(dir, "token"), " --endpoints "+pd
	expect(server, "user add admin --role admin --no-password"+atDriver, "")
	if err := os.WriteFile(file, []byte(expect(server, "token create admin test"+atDriver, "")), 0o600); err != nil {
		t.Fatal(err)
	}
	asAdmin := " --token-file " + file
	expect(other, "kv get greeting"+guarded+asAdmin, "hello")
	expect(server, "auth enable"+atDriver+asAdmin, "")
	expect(other, "kv get greeting"+guarded, "authentication required")
	expect(other, "kv get greeting"+guarded+asAdmin, "hello")
	expect(server, "auth disable --yes"+atDriver+asAdmin, "")
	expect(other, "kv get greeting"+guarded, "start the router with --insecure")
}
