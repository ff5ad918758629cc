package sentinel

import (
	"math"
	"sync/atomic"
	"time"
)

// The master port of a router asks here which role it has for a namespace.

// Master returns the address of a namespace's master, or "" if no router serves, and whether that is
// this router. It is cheap enough to precede each command.
//
// It waits in two cases. After a freeze this router may have been replaced, so it must hear from the
// others first. And a successor that does not know of its role yet would send its clients back.
func (s *Server) Master(namespace string) (addr string, own bool) {
	for {
		fresh := s.refreshed.age() < maxViewAge // first, so that the view is at least as new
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

// Changes gets a value after the masters or the routers have changed. It is for one receiver.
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
