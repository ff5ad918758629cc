package hop

import (
	"net"
	"sync/atomic"
	"time"
)

// pace times the heartbeats of one connection, or the checks for them. Each end has its own.
//
// Every store has a stream to every other, but uses only those to the stores with which it shares a shard. So the
// pace of a stream with [Caller.MayIdle] slows down while the caller sends nothing:
//
//   - The caller is active while it writes. The server is active except while it waits for bytes, so it also keeps the
//     pace for a caller whose messages it is too slow to read.
//   - Each end slows down some intervals after its last activity, the caller sooner than the server. So the caller never
//     expects more heartbeats than the server sends.
//   - The next activity ends the slow pace at once.
type pace struct {
	active, wasActive atomic.Bool
	wake              chan struct{}
}

func newPace() *pace { return &pace{wake: make(chan struct{}, 1)} }

func (p *pace) begin() {
	p.active.Store(true)
	if !p.wasActive.Load() && !p.wasActive.Swap(true) {
		select {
		case p.wake <- struct{}{}:
		default:
		}
	}
}

func (p *pace) end() { p.active.Store(false) }

// run calls beat after each interval, until that returns false or the channel is closed. The intervals get long after
// idleAfter of them without activity, or never if that is zero. The argument of beat is true for the first short
// interval after long ones.
func (p *pace) run(idleAfter int, until <-chan struct{}, beat func(resumed bool) bool) {
	tick := time.NewTicker(heartbeatEvery)
	defer tick.Stop()
	var wake <-chan struct{} // nil at the fast pace
	for idle, resumed := 0, false; ; {
		select {
		case <-until:
			return
		case <-wake:
			if p.wasActive.Load() { // Otherwise the signal is left over from earlier activity.
				wake, idle, resumed = nil, 0, true
				tick.Reset(heartbeatEvery)
			}
			continue
		case <-tick.C:
		}
		if !beat(resumed) {
			return
		}
		resumed = false
		if idleAfter == 0 || wake != nil {
			continue
		}
		idle++
		if p.wasActive.Swap(false) || p.active.Load() {
			idle = 0
		}
		if idle == idleAfter {
			wake = p.wake
			tick.Reset(idleHeartbeatEvery)
		}
	}
}

// servedConn is the server's end of a connection.
type servedConn struct {
	net.Conn

	pace *pace
}

// paceKey is the key of a connection's pace in the context of its streams.
type paceKey struct{}

func (c servedConn) Read(to []byte) (int, error) {
	c.pace.end()
	defer c.pace.begin()
	return c.Conn.Read(to)
}
