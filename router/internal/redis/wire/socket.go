package wire

import (
	"net"
	"syscall"
)

// SocketWriter writes to a socket without blocking. The socket nearly always accepts the whole reply this way.
//
// A blocking write costs more, because it needs a deadline and a timer. The timer lets the router keep reading from
// the client while the write is stuck.
type SocketWriter struct {
	raw       syscall.RawConn       // the socket; nil with TLS, which does not support partial, non-blocking writes
	writeOnce func(fd uintptr) bool // created once, which saves each write an allocation

	chunk   []byte
	written int
}

func NewSocketWriter(nc net.Conn) *SocketWriter {
	w := &SocketWriter{}
	if socket, ok := nc.(syscall.Conn); ok {
		w.raw, _ = socket.SyscallConn() // nil after an error
	}
	w.writeOnce = func(fd uintptr) bool {
		w.written, _ = syscall.Write(int(fd), w.chunk)
		return true
	}
	return w
}

// TryWrite writes without blocking, and returns the number of bytes written. It ignores errors: the caller gets them
// when it writes the remaining bytes.
func (w *SocketWriter) TryWrite(chunk []byte) int {
	if w.raw == nil {
		return 0
	}
	w.chunk, w.written = chunk, 0
	_ = w.raw.Write(w.writeOnce)
	w.chunk = nil
	return max(0, w.written)
}
