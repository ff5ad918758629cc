package cluster_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
)

func TestOnlyPlainHostNamesAreAccepted(t *testing.T) {
	for name, valid := range map[string]bool{
		"db1": true, "admin@db-1.example": true, "10.0.0.1": true, "fd00::1": true, "::1": true,
		"": false, "-oProxyCommand=id": false, "a@-b": false, "-a@b": false, "a b": false, "a;b": false, "$(id)": false, "a\n": false,
	} {
		for _, s := range []cluster.SSH{{Hosts: []string{name}}, {Hosts: []string{"db"}, RouterHosts: []string{name}}} {
			s.Dir, s.PortBase = "/var/tmp", 17400
			if err := s.Validate(1); (err == nil) != valid {
				t.Errorf("%q: %v", name, err)
			}
		}
	}
}

func TestEachStoreNeedsItsOwnMachine(t *testing.T) {
	for want, hosts := range map[string][]string{"twice": {"a", "b", "a"}, "lower --stores": {"a", "b"}} {
		if err := (cluster.SSH{Hosts: hosts}).Validate(3); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q in it", hosts, err, want)
		}
	}
}

// mockMachine puts an ssh into the PATH that runs its shell here. The placement driver notes its
// pid and waits, and the store then fails with the directory of its Raft log.
func mockMachine(t *testing.T, ip string) cluster.Layout {
	t.Helper()
	root := t.TempDir()
	const awkward = ` -it's "$HOME" $(exit 1);*`
	bin, data := filepath.Join(root, "bin"+awkward), filepath.Join(root, "data"+awkward)
	for _, dir := range []string{bin, data} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for file, script := range map[string]string{
		filepath.Join(root, "ssh"):           `echo Welcome; SSH_CONNECTION="127.0.0.1 1 ` + ip + ` 22" exec sh`,
		filepath.Join(bin, "miruvor-pd"):     `echo $$ >pid; mv pid pd.pid; exec sleep 600`,
		filepath.Join(bin, "miruvor-kvnode"): `[ "$1" != --version ] || exit 0; until [ -e pd.pid ]; do sleep 0.01; done; echo "pid=$(cat pd.pid)" "$@"; exit 1`,
	} {
		if err := os.WriteFile(file, []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", root+":"+os.Getenv("PATH"))
	ports, err := listen.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	return cluster.Layout{
		Stores: 1, Routers: 1, Shards: 1, StoreFlags: []string{awkward},
		SSH: cluster.SSH{Hosts: []string{"mock"}, BinDir: bin, Dir: data, PortBase: ports[0]},
	}
}

// failToStart returns the error, and checks that the machine has confirmed its cleanup.
func failToStart(t *testing.T, l cluster.Layout) string {
	t.Helper()
	var warnings strings.Builder
	running, err := cluster.Daemons(t.Context(), "", l, &warnings)
	if err == nil {
		running.Stop()
		t.Fatal("the mock daemons passed for a cluster")
	}
	if left, _ := os.ReadDir(l.SSH.Dir); len(left) > 0 || warnings.Len() > 0 {
		t.Errorf("%v is left after %v\n%s", left, err, &warnings)
	}
	return err.Error()
}

func TestAFailedStartOverSSHIsExplainedAndLeavesNothing(t *testing.T) {
	l := mockMachine(t, "127.0.0.1")
	text := failToStart(t, l)
	if !strings.Contains(text, "store-1 on mock ended") || !strings.HasSuffix(text, l.StoreFlags[0]) {
		t.Fatalf("the error lacks the store, or the flag that it printed: %s", text)
	}
	var pid int
	var raftLog string
	if _, err := fmt.Sscanf(text[strings.Index(text, "pid="):], "pid=%d", &pid); err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Sscanf(text[strings.Index(text, "--raft-log-dir="):], "--raft-log-dir=%s", &raftLog); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{fmt.Sprint("/proc/", pid), filepath.Dir(raftLog)} {
		if _, err := os.Stat(path); err == nil {
			t.Errorf("%s still exists", path)
		}
	}
}

func TestAServerAtTheFirstPortIsLeftAlone(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	l := mockMachine(t, "127.0.0.1")
	l.SSH.PortBase = other.Addr().(*net.TCPAddr).Port
	if text := failToStart(t, l); !strings.Contains(text, "already listens at "+other.Addr().String()) {
		t.Error(text)
	}
}

func TestUnfitMachinesAreRefusedWithARemedy(t *testing.T) {
	if text := failToStart(t, mockMachine(t, "192.0.2.1")); !strings.Contains(text, "add --insecure") {
		t.Errorf("an address that is not private: %s", text)
	}
	l := mockMachine(t, "127.0.0.1")
	l.SSH.BinDir = t.TempDir()
	if text := failToStart(t, l); !strings.Contains(text, "install Miruvor there") {
		t.Errorf("no daemons: %s", text)
	}
}
