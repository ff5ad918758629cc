package listen_test

import (
	"errors"
	"fmt"
	"net"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/miruvor/miruvor/internal/net/listen"
)

func TestPortInUseErrorNamesPortProcessAndFlag(t *testing.T) {
	first, err := listen.TCP("127.0.0.1:0", "addr")
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	addr := first.Addr().String()

	_, err = listen.TCP(addr, "--metrics-addr")
	if !errors.Is(err, syscall.EADDRINUSE) {
		t.Fatalf("listening twice on %s: %v", addr, err)
	}
	want := []string{addr, " --metrics-addr"}
	if runtime.GOOS == "linux" {
		want = append(want, "another address flag of this process")
	}
	for _, w := range want {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%v does not say %q", err, w)
		}
	}
}

func TestCheckLeavesThePortFree(t *testing.T) {
	ports, err := listen.FreePorts(1) // Another process could take an ephemeral port once it is closed.
	if err != nil {
		t.Fatal(err)
	}
	l, err := listen.TCP(fmt.Sprint("127.0.0.1:", ports[0]), "addr")
	if err != nil {
		t.Fatal(err)
	}
	addr := l.Addr().String()
	if err := listen.Check(addr, "addr"); err == nil {
		t.Error("a taken port passed the check")
	}
	l.Close()
	if err := listen.Check(addr, "addr"); err != nil {
		t.Fatal(err)
	}
	again, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatalf("the check kept the port: %v", err)
	}
	again.Close()
}

func TestABadAddressNamesTheFlag(t *testing.T) {
	for _, addr := range []string{"127.0.0.1", "127.0.0.1:http-or-so", "192.0.2.1:7400"} {
		_, err := listen.TCP(addr, "addr")
		if err == nil || !strings.Contains(err.Error(), "--addr") || !strings.Contains(err.Error(), addr) {
			t.Errorf("%s: error %v does not name address and flag", addr, err)
		}
	}
}

func TestAWildcardCannotBeAdvertised(t *testing.T) {
	for _, c := range []struct {
		addr, told string
		ok         bool
	}{
		{"127.0.0.1:7610", "", true},
		{"0.0.0.0:7610", "store-1:7610", true},
		{"0.0.0.0:7610", "", false},
		{"[::]:7610", "", false},
		{":7610", "", false},
		{"10.0.0.1:7610", "0.0.0.0:7610", false},
		{"0.0.0.0:7610", "store-1", false},
	} {
		if err := listen.CheckAdvertised(c.addr, c.told); (err == nil) != c.ok {
			t.Errorf("listening on %q and telling %q: %v", c.addr, c.told, err)
		}
	}
}
