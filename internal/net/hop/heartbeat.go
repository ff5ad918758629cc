package hop

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"storj.io/drpc"
)

var errSilent = errors.New(fmt.Sprint("no heartbeat for ", maxMissed*heartbeatEvery))

// heartbeat is a message of one zero byte. It cannot be mistaken for a protobuf message, because no protobuf field
// has the number zero.
type heartbeat struct{}

var heartbeatBytes = []byte{0}

func (heartbeat) Marshal(drpc.Message) ([]byte, error) { return heartbeatBytes, nil }

func (heartbeat) Unmarshal(from []byte, _ drpc.Message) error {
	if !slices.Equal(from, heartbeatBytes) {
		return errors.New("the server speaks another protocol")
	}
	return nil
}

// frame decodes an incoming message, which is either a protobuf message or a heartbeat. isHeartbeat says whether the
// last message was a heartbeat.
type frame struct {
	encoding

	isHeartbeat bool
}

func (l *frame) Unmarshal(from []byte, m drpc.Message) error {
	if l.isHeartbeat = slices.Equal(from, heartbeatBytes); l.isHeartbeat {
		return nil
	}
	return l.encoding.Unmarshal(from, m)
}

// sendHeartbeats sends periodic heartbeats on the stream until the stream ends.
func sendHeartbeats(s drpc.Stream, mayIdle bool) {
	idleAfter := 0
	if mayIdle {
		idleAfter = serverIdleAfter
	}
	s.Context().Value(paceKey{}).(*pace).run(idleAfter, s.Context().Done(), func(bool) bool { return s.MsgSend(nil, heartbeat{}) == nil })
}

// watchedConn is a connection whose Read fails if the server's heartbeats stop.
//
// A pause of this process must not look like a silent server. So the silence is measured in ticks of a time.Ticker,
// not by the clock. A ticker drops its ticks during a pause, which leaves Read time to receive the buffered
// heartbeats afterwards.
type watchedConn struct {
	net.Conn

	pace   *pace
	missed atomic.Int32 // how many heartbeat intervals the current Read has waited; negative outside a Read
}

func (h *watchedConn) Read(to []byte) (int, error) {
	h.missed.Store(0)
	n, err := h.Conn.Read(to)
	if h.missed.Swap(-1) > maxMissed {
		return n, errSilent
	}
	return n, err
}

func (h *watchedConn) Write(from []byte) (int, error) {
	h.pace.begin()
	defer h.pace.end()
	return h.Conn.Write(from)
}

// watch interrupts a Read that has received nothing for more than maxMissed heartbeat intervals.
func (h *watchedConn) watch(until <-chan struct{}, mayIdle bool) {
	idleAfter := 0
	if mayIdle {
		idleAfter = callerIdleAfter
	}
	h.pace.run(idleAfter, until, func(resumed bool) bool {
		missed := h.missed.Load()
		next := missed + 1
		if resumed {
			next = 1 // The server needs time to notice the activity.
		}
		if missed < 0 || !h.missed.CompareAndSwap(missed, next) || next <= maxMissed {
			return true
		}
		// Interrupt the blocked Read. Setting the deadline fails only if the connection is already closed.
		_ = h.Conn.SetReadDeadline(time.Now())
		return false
	})
}

// setUserTimeout makes the kernel close the connection if sent data stays unacknowledged for userTimeout.
func setUserTimeout(c net.Conn) error {
	tcp, ok := c.(*net.TCPConn)
	if !ok { // tests use connections other than TCP
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		failed = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(userTimeout.Milliseconds()))
	})
	return errors.Join(err, failed)
}
