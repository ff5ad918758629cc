package resp_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// A client that shares one connection writes each command by itself, which TLS keeps as a record. Together
// they also exceed the buffer of a connection that has been quiet.
func TestCommandsThatArriveWhileOneRunsStartTogether(t *testing.T) {
	for name, secure := range map[string]bool{"plain": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			const commands = 40
			m, started := resptest.NewStore(), make(chan func(), 1+commands)
			m.Hold = func(_ *kvpb.Request, carryOut func()) bool {
				started <- carryOut
				return true
			}
			encryption := tlstest.Certificate(t)
			encryption.ServerName = "127.0.0.1"
			_, addr := resptest.Serve(t, m, func(c *resp.Config) {
				resptest.Concurrent(c)
				if secure {
					c.TLS = encryption
				}
			})
			socket, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			defer socket.Close()
			c := socket
			if secure {
				c = tls.Client(socket, encryption)
			}
			for n := range 1 + commands {
				if _, err := io.WriteString(c, redistest.Encode("set", fmt.Sprint("k", n), strings.Repeat("v", 500))); err != nil {
					t.Error(err)
				}
				waittest.Until(t, "the first command runs", func() bool { return len(started) == 1 })
			}
			waittest.Until(t, "the commands have arrived", func() bool { return unacknowledgedBytes(t, socket) == 0 })
			(<-started)()
			waittest.Until(t, "all other commands run", func() bool { return len(started) == commands })
			for range commands {
				(<-started)()
			}
		})
	}
}

func unacknowledgedBytes(t *testing.T, socket net.Conn) (bytes int) {
	raw, err := socket.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var failure error
	if err := raw.Control(func(fd uintptr) { bytes, failure = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }); err != nil || failure != nil {
		t.Fatal(err, failure)
	}
	return bytes
}
