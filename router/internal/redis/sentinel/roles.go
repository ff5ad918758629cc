package sentinel

import (
	"math"
	"sync/atomic"
	"time"
)

// A router's master port calls the methods in this file to learn whether it is the master or a replica of a
// namespace.

// Master returns the address of a namespace's master, or "" if no router serves. The result own is true if the master
// is this router. The method is cheap enough to call before each command.
//
// It waits in two cases:
//   - This process was paused, and may have been replaced as master. It must first hear from the other routers.
//   - The new master does not know of its role yet, and would send the redirected clients back.
func (s *Server) Master(namespace string) (addr string, own bool) {
	for {
		// Read the age before the view, so that the view is at least as recent as this age says.
		fresh := s.refreshed.age() < maxViewAge
		v := s.view.Load()
		if !fresh || v.master(namespace) == "" {
			v = s.awaitView([]name{{namespace: namespace}})
		}
		master := v.master(namespace)
		if master == s.config.Self.RedisAddr {
			return s.config.Self.MasterAddr, true
		}
		if !v.masterDisagrees(namespace) || s.changed.age() > maxHandover || !s.pause() {
			return v.routers.masterPort(master), false
		}
	}
}

// MasterPorts returns the master port of each router that serves clients.
func (s *Server) MasterPorts() (addrs []string) {
	for _, r := range s.view.Load().routers {
		if r.MasterAddr != "" {
			addrs = append(addrs, r.MasterAddr)
		}
	}
	return addrs
}

// Changes returns a channel that receives a value after the masters or the routers have changed. Only one goroutine
// may receive from it.
func (s *Server) Changes() <-chan struct{} { return s.changes }

// masterDisagrees reports whether the router that this Sentinel names as the master has itself last named a
// different router.
func (v *view) masterDisagrees(namespace string) bool {
	master := v.master(namespace)
	for _, r := range v.reports {
		if c := r.Choices.GetMasters()[namespace]; r.RedisAddr == master && c != nil {
			return c.RedisAddr != master
		}
	}
	return false
}

// moment is a time that any goroutine may read and set.
type moment struct{ at atomic.Pointer[time.Time] }

func (m *moment) set(t time.Time) { m.at.Store(&t) }

func (m *moment) age() time.Duration {
	if t := m.at.Load(); t != nil {
		return time.Since(*t)
	}
	return math.MaxInt64
}
