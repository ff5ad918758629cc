package sentinel

import (
	"math"
	"sync/atomic"
	"time"
)

// The master port (--sentinel-master-addr) is an optional extra Redis port of a router. It acts as a master on the
// router that Sentinel has chosen, and as a replica on the other routers. The methods in this file tell the port's
// server which role it has for a namespace.

// Master returns the address of a namespace's master, or "" if no router is serving clients. The second result is
// true if the master is this router. The method is cheap enough to call before each command.
//
// It waits in two cases:
//   - If this router's list of masters is outdated, as after a pause of the process, Master waits to hear from the
//     other routers. They may have chosen a new master meanwhile.
//   - If a new master does not know of its role yet, Master waits until it does. Otherwise that router would redirect
//     clients back here.
func (s *Server) Master(namespace string) (addr string, own bool) {
	for {
		// Check the time of the last refresh before loading s.view. Otherwise a refresh between the two lines could
		// make an outdated list look fresh.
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

// MasterPorts returns the addresses of the serving routers' master ports.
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

// masterDisagrees looks at the last report of the router that this Sentinel has chosen as a namespace's master. It
// returns true if that report names a different router as the master.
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
