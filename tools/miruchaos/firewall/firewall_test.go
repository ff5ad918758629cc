package firewall_test

import (
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/tools/miruchaos/firewall"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestABlockedProcessReachesNothingUntilUnblock(t *testing.T) {
	for action, timeout := range map[firewall.Action]time.Duration{firewall.Reset: time.Minute, firewall.Drop: 100 * time.Millisecond} {
		t.Run(string(action), func(t *testing.T) {
			f := beforeEchoServer(t)
			old := dial(t, f)
			if err := echo(old, time.Minute); err != nil {
				t.Fatalf("before the rule: %v", err)
			}
			if err := f.Block(action, os.Getpid()); err != nil {
				t.Fatal(err)
			}
			for _, err := range []error{echo(old, timeout), dialAndEcho(f, timeout)} {
				if err == nil || errors.Is(err, os.ErrDeadlineExceeded) != (action == firewall.Drop) {
					t.Errorf("under the rule: %v", err)
				}
			}
			f.Unblock()
			if err := echo(old, time.Minute); err == nil {
				t.Error("a connection that was blocked works again")
			}
			if err := dialAndEcho(f, time.Minute); err != nil {
				t.Errorf("after the rule: %v", err)
			}
		})
	}
}

func TestOtherProcessesPass(t *testing.T) {
	other := exec.CommandContext(t.Context(), "sleep", "600")
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { other.Wait() })
	f := beforeEchoServer(t)
	if err := f.Block(firewall.Reset, other.Process.Pid); err != nil {
		t.Fatal(err)
	}
	if err := dialAndEcho(f, time.Minute); err != nil {
		t.Errorf("a process that is not blocked: %v", err)
	}
}

func beforeEchoServer(t *testing.T) *firewall.Firewall {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	go func() {
		for {
			c, err := server.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				io.Copy(c, c)
			}()
		}
	}()
	f, err := firewall.Listen(t.Context(), "127.0.0.1:0", server.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

func dial(t *testing.T, f *firewall.Firewall) net.Conn {
	c, err := net.Dial("tcp", f.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func dialAndEcho(f *firewall.Firewall, timeout time.Duration) error {
	c, err := net.Dial("tcp", f.Addr())
	if err != nil {
		return err
	}
	defer c.Close()
	return echo(c, timeout)
}

func echo(c net.Conn, timeout time.Duration) error {
	c.SetDeadline(time.Now().Add(timeout))
	if _, err := c.Write([]byte{1}); err != nil {
		return err
	}
	_, err := io.ReadFull(c, make([]byte, 1))
	return err
}
