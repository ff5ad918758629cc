package firewall

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestClientsWithOnePortAreToldApartByTheirAddresses(t *testing.T) {
	listener := listen(t)
	first, firstAccepted := connect(t, listener, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)})
	port := first.LocalAddr().(*net.TCPAddr).Port
	second, secondAccepted := connect(t, listener, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 3), Port: port})

	for client, accepted := range map[*net.TCPConn]net.Conn{first: firstAccepted, second: secondAccepted} {
		got, err := clientInode(accepted)
		if want := inodeOf(t, client); err != nil || uint64(got) != want {
			t.Errorf("the client at %s has the inode %d, but the lookup returned %d, %v", client.LocalAddr(), want, got, err)
		}
	}
}

func TestAClosedClientHasNoInode(t *testing.T) {
	for name, linger := range map[string]int{"closed in order": -1, "reset": 0} {
		t.Run(name, func(t *testing.T) {
			client, accepted := connect(t, listen(t), nil)
			if err := errors.Join(client.SetLinger(linger), client.Close()); err != nil {
				t.Fatal(err)
			}
			waittest.Until(t, "the lookup says that the client has closed its socket", func() bool {
				_, err := clientInode(accepted)
				return errors.Is(err, errClientClosed)
			})
		})
	}
}

// Allocations stand for the work here, because they do not depend on the machine's load.
func TestALookupDoesNotReadOtherSockets(t *testing.T) {
	const others = 300
	listener := listen(t)
	_, accepted := connect(t, listener, nil)
	for range others {
		connect(t, listener, nil)
	}
	allocations := testing.AllocsPerRun(10, func() {
		if _, err := clientInode(accepted); err != nil {
			t.Fatal(err)
		}
	})
	if allocations >= others {
		t.Errorf("a lookup beside %d other connections allocates %.0f times", others, allocations)
	}
}

func listen(t *testing.T) net.Listener {
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	return listener
}

// connect returns both ends of a new connection. The kernel chooses the client's address if from is nil.
func connect(t *testing.T, listener net.Listener, from *net.TCPAddr) (client *net.TCPConn, accepted net.Conn) {
	client, err := net.DialTCP("tcp4", from, listener.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	accepted, err = listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	return client, accepted
}

func inodeOf(t *testing.T, conn *net.TCPConn) uint64 {
	file, err := conn.File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		t.Fatal(err)
	}
	return info.Sys().(*syscall.Stat_t).Ino
}
