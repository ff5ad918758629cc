package wire

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
)

// input is a socket that can be read without waiting, even through TLS. It lets the router collect all commands that
// have arrived, and then run them concurrently.
//
// An ordinary TLS read returns only one TLS record, and many clients send one record per command. With ordinary
// reads, their commands would run one at a time, each with a round trip to the stores.
type input struct {
	net.Conn
	raw      syscall.RawConn       // nil if the connection is not a socket
	readOnce func(fd uintptr) bool // created once, which saves each read an allocation

	noWait bool
	// drained is true if the last read emptied the socket. A read that must not wait can then skip the system call.
	drained bool
	into    []byte
	got     int
}

func newInput(nc net.Conn) *input {
	in := &input{Conn: nc}
	if socket, ok := nc.(syscall.Conn); ok {
		in.raw, _ = socket.SyscallConn() // nil after an error
	}
	in.readOnce = func(fd uintptr) bool {
		// The error can be ignored, because the next blocking read also notices a broken connection.
		in.got, _ = syscall.Read(int(fd), in.into)
		return true
	}
	return in
}

// InputOf returns the connection's socket as an *input, and a reader of the connection's plain text. The first result
// is nil for a TLS connection that was not accepted through an InputListener.
func InputOf(nc net.Conn) (*input, io.Reader) {
	if secure, ok := nc.(*tls.Conn); ok {
		in, _ := secure.NetConn().(*input)
		return in, secure
	}
	in := newInput(nc)
	return in, in
}

// Read reads from the socket. If in.noWait is set and there is no input, it returns os.ErrDeadlineExceeded. It uses a
// timeout error because a TLS connection on top of the socket treats other errors as permanent.
func (in *input) Read(b []byte) (n int, err error) {
	if !in.noWait {
		n, err = in.Conn.Read(b)
	} else if n = in.tryRead(b); n == 0 {
		err = os.ErrDeadlineExceeded
	}
	in.drained = n < len(b)
	return n, err
}

func (in *input) tryRead(b []byte) int {
	if in.drained || in.raw == nil {
		return 0
	}
	in.into, in.got = b, 0
	_ = in.raw.Read(in.readOnce)
	in.into = nil
	return max(0, in.got)
}

// SyscallConn implements syscall.Conn.
func (in *input) SyscallConn() (syscall.RawConn, error) {
	if in.raw == nil {
		return nil, errors.ErrUnsupported
	}
	return in.raw, nil
}

// InputListener wraps each accepted connection so that it can also be read without blocking. A TLS listener must be
// layered on top of the InputListener.
type InputListener struct{ net.Listener }

func (l InputListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return newInput(nc), nil
}
