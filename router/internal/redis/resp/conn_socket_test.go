package resp_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// deadlineListener counts the write deadlines of its connections, whose send buffers are small.
type deadlineListener struct {
	net.Listener

	deadlines *atomic.Int64
}

func (l deadlineListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	socket := nc.(*net.TCPConn)
	return deadlineConn{socket, l.deadlines}, socket.SetWriteBuffer(16 << 10)
}

type deadlineConn struct {
	*net.TCPConn

	deadlines *atomic.Int64
}

func (c deadlineConn) SetWriteDeadline(at time.Time) error {
	c.deadlines.Add(1)
	return c.TCPConn.SetWriteDeadline(at)
}

func TestOnlyRepliesThatFillTheSocketSetADeadline(t *testing.T) {
	var deadlines atomic.Int64
	_, addr := resptest.ServeOver(t, resptest.NewStore(), nil, func(l net.Listener) net.Listener { return deadlineListener{l, &deadlines} })
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	echo := func(text []byte) {
		t.Helper()
		want := fmt.Appendf(nil, "$%d\r\n%s\r\n", len(text), text)
		fmt.Fprintf(nc, "*2\r\n$4\r\nECHO\r\n%s", want)
		got := make([]byte, len(want))
		nc.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := io.ReadFull(nc, got); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("the echo of %d bytes differs: %v", len(text), err)
		}
	}

	echo([]byte("short"))
	if n := deadlines.Load(); n != 0 {
		t.Errorf("a short reply set %d deadlines", n)
	}

	var long []byte
	for i := 0; len(long) < 1<<20; i++ {
		long = fmt.Appendf(long, "%d ", i)
	}
	echo(long)
	if deadlines.Load() == 0 {
		t.Error("a long reply set no deadline")
	}
}
