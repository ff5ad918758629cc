package playground

import (
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPortsFollowThePortBase(t *testing.T) {
	for base, want := range map[int]string{
		7400: "7510 7511 7512 7513 | 7610 7611 | 7620 7621 | 7630 7631 | 7400 7401 7402 7404 7406 7407 7403",
		9000: "9110 9111 9112 9113 | 9210 9211 | 9220 9221 | 9230 9231 | 9000 9001 9002 9004 9006 9007 9003",
	} {
		p := planOf(t, Config{PortBase: base})
		var all []string
		for _, n := range p.nodes() {
			all = append(all, strings.ReplaceAll(strings.Join(n.ports, " "), "127.0.0.1:", ""))
		}
		if got := strings.Join(all, " | "); got != want {
			t.Errorf("base %d: %s, want %s", base, got, want)
		}
	}
}

func TestOnlyTheClientsPortsLeaveLoopback(t *testing.T) {
	var got []string
	for _, n := range planOf(t, Config{Listen: netip.IPv4Unspecified(), NoPassword: true}).nodes() {
		for _, arg := range n.spec.Args {
			if strings.Contains(arg, "0.0.0.0") {
				got = append(got, n.spec.Name+" "+arg)
			}
		}
	}
	if want := []string{
		"router --addr=0.0.0.0:7400", "router --redis-addr=0.0.0.0:7401", "router --http-addr=0.0.0.0:7402", "router --sentinel-addr=0.0.0.0:7404",
		"router --etcd-addr=0.0.0.0:7407",
	}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFurtherFlagsReachOnlyTheirDaemons(t *testing.T) {
	var got []string
	for _, n := range planOf(t, Config{Stores: 2, StoreFlags: []string{"--s"}, RouterFlags: []string{"--r"}}).nodes() {
		for _, flag := range []string{"--s", "--r"} {
			if slices.Contains(n.spec.Args, flag) {
				got = append(got, n.spec.Name+" "+flag)
			}
		}
	}
	if want := []string{"store 1 --s", "store 2 --s", "router --r"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEphemeralPortsAreDistinct(t *testing.T) {
	var all []string
	for _, n := range planOf(t, Config{Ephemeral: true, Stores: 5}).nodes() {
		all = append(all, n.ports...)
		for _, addr := range n.ports {
			if _, port, _ := net.SplitHostPort(addr); len(port) < 5 {
				t.Errorf("%s has %s, which was not looked for", n.spec.Name, addr)
			}
		}
	}
	slices.Sort(all)
	if n := len(slices.Compact(all)); n != 7+4+5*2 {
		t.Errorf("%d ports", n)
	}
}

func TestEveryProcessHasAUniqueMark(t *testing.T) {
	marks := make(map[string]string)
	for _, n := range planOf(t, Config{Stores: 12}).nodes() {
		if other, taken := marks[n.spec.Mark]; taken {
			t.Errorf("%s and %s share %s", n.spec.Name, other, n.spec.Mark)
		}
		marks[n.spec.Mark] = n.spec.Name
		if !slices.Contains(n.spec.Args, n.spec.Mark) {
			t.Errorf("%s does not carry its mark", n.spec.Name)
		}
	}
}

func TestProcessesShareTheCores(t *testing.T) {
	for _, n := range planOf(t, Config{Stores: 3}).nodes() {
		if !slices.ContainsFunc(n.spec.Args, func(a string) bool { return strings.HasPrefix(a, "--cores=") }) {
			t.Errorf("%s is not told its share", n.spec.Name)
		}
	}
}

func TestConfigIsBounded(t *testing.T) {
	for want, c := range map[string]Config{
		"--stores":      {Stores: maxStores + 1},
		"--shards":      {Shards: -1},
		"--port-base":   {PortBase: 80},
		"--durability":  {Durability: "safe"},
		"--raft-log":    {RaftLog: "tape"},
		"--no-password": {Listen: netip.IPv4Unspecified()},
	} {
		if err := c.withDefaults().validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if err := (Config{}).withDefaults().validate(); err != nil {
		t.Error(err)
	}
}

func TestPreflightReportsMissingPrerequisites(t *testing.T) {
	p := planOf(t, Config{})
	if err := p.preflight(); err == nil || !strings.Contains(err.Error(), "make build") {
		t.Errorf("without binaries: %v", err)
	}
	for _, n := range p.nodes() {
		if err := os.WriteFile(n.spec.Path, nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.MkdirAll(filepath.Join(p.dir, "store-4"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := p.preflight(); err == nil || !strings.Contains(err.Error(), "--stores 4") {
		t.Errorf("with fewer stores than the data has: %v", err)
	}
}

func TestEveryPortInUseIsReported(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	p := plan{
		pd:     node{ports: []string{l.Addr().String()}},
		router: node{ports: []string{"127.0.0.1:0", l.Addr().String()}},
	}
	p.pd.spec.Name, p.router.spec.Name = "placement driver", "router"
	err = p.checkPorts()
	for _, want := range []string{"placement driver: port " + l.Addr().String(), "router: port", "--port-base"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not say %q", err, want)
		}
	}
}

func TestADirectoryHasOnePlayground(t *testing.T) {
	dir := t.TempDir()
	first, err := lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lock(dir); err == nil || !strings.Contains(err.Error(), dir) {
		t.Errorf("a second lock: %v", err)
	}
	first.Close()
	second, err := lock(dir)
	if err != nil {
		t.Fatalf("after the first was given up: %v", err)
	}
	second.Close()
}

func TestSweepRemovesOnlyOrphanedLogs(t *testing.T) {
	memory, data := t.TempDir(), t.TempDir()
	place := func(name, owner string) string {
		dir := filepath.Join(memory, name)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if owner != "" {
			if err := os.WriteFile(filepath.Join(dir, ownerFile), []byte(owner+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return dir
	}
	used := place("playground-used", data)
	if err := os.WriteFile(filepath.Join(data, placeFile), []byte(used+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for dir, stays := range map[string]bool{
		used:                           true,
		place("playground-left", data): false, // its directory names another place
		place("playground-gone", filepath.Join(data, "deleted")):  false,
		place("playground-nameless", ""):                          true,
		place("0123456789abcdef", filepath.Join(data, "deleted")): true, // not a playground's
	} {
		sweep(memory)
		if _, err := os.Stat(dir); os.IsNotExist(err) == stays {
			t.Errorf("%s: stays is not %v", filepath.Base(dir), stays)
		}
	}
}

func planOf(t *testing.T, c Config) plan {
	t.Helper()
	c.Out, c.BinDir = io.Discard, t.TempDir()
	p, err := newPlan(c.withDefaults(), t.TempDir(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return p
}
