package listen_test

import (
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/net/listen"
)

func TestFreePortsAreDistinctAndFree(t *testing.T) {
	var ports []int
	for range 50 { // the ports returned earlier are still unused
		more, err := listen.FreePorts(50)
		if err != nil {
			t.Fatal(err)
		}
		ports = append(ports, more...)
	}
	slices.Sort(ports)
	if len(slices.Compact(ports)) != 50*50 {
		t.Error("a port was given twice")
	}
}

// Two random choices of so many ports have about a dozen in common.
func TestTwoProcessesGetDifferentPorts(t *testing.T) {
	ports, err := listen.FreePorts(500)
	if err != nil {
		t.Fatal(err)
	}
	const variable = "PORTS_OF_PARENT"
	if text := os.Getenv(variable); text != "" {
		var parents []int
		if err := json.Unmarshal([]byte(text), &parents); err != nil {
			t.Fatal(err)
		}
		for _, port := range ports {
			if slices.Contains(parents, port) {
				t.Errorf("both have got port %d", port)
			}
		}
		return
	}
	text, err := json.Marshal(ports)
	if err != nil {
		t.Fatal(err)
	}
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), variable+"="+string(text))
	if out, err := child.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestReserveRefusesPortsThatAreUsedOrReserved(t *testing.T) {
	l, err := listen.TCP("127.0.0.1:0", "addr")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	reserved, err := listen.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	for _, port := range []int{l.Addr().(*net.TCPAddr).Port, reserved[0]} {
		if listen.Reserve(port) {
			t.Errorf("has reserved port %d", port)
		}
	}
}
