package telemetry

import (
	"net"
	"net/http"
	"net/netip"
)

// Reach says which clients can reach the metrics server, and what they may read.
type Reach struct {
	// AlsoLoopback opens the same port on 127.0.0.1 too. The server starts if either listener can be opened.
	AlsoLoopback bool
	// RemoteProfiles serves /debug/pprof/ to all clients, not only to those on loopback.
	RemoteProfiles bool
	// PublicFlags is the content of the HTTP page /flags: the process's command-line flags as JSON. Every client may
	// read it.
	PublicFlags string
}

// openListeners opens the metrics port on addr, and also on 127.0.0.1 if o.Reach.AlsoLoopback is set. It fails only
// if it can open neither.
func openListeners(addr string, o Options) ([]net.Listener, error) {
	var listeners []net.Listener
	first, err := o.Listen.On(addr, "metrics-addr")
	if err == nil {
		listeners, addr = append(listeners, first), first.Addr().String()
	}
	host, port, _ := net.SplitHostPort(addr)
	if !o.Reach.AlsoLoopback || host == "127.0.0.1" || net.ParseIP(host).IsUnspecified() {
		return listeners, err
	}
	switch second, secondErr := o.Listen.On(net.JoinHostPort("127.0.0.1", port), "metrics-addr"); {
	case secondErr == nil:
		listeners = append(listeners, second)
	case err != nil:
		return nil, err
	default:
		err = secondErr
	}
	if err != nil {
		o.Log.Warn("serving metrics on one address only", "addr", listeners[0].Addr().String(), "cause", err)
	}
	return listeners, nil
}

// guardProfile wraps a pprof handler so that it refuses remote clients, unless r.RemoteProfiles is set. Profiles are
// restricted because they reveal internals and cost CPU.
func (r Reach) guardProfile(profile http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if client, _ := netip.ParseAddrPort(req.RemoteAddr); !r.RemoteProfiles && !client.Addr().IsLoopback() {
			http.Error(w, "profiles are served on loopback only: connect from 127.0.0.1, or start the process with --remote-profiles", http.StatusForbidden)
			return
		}
		profile(w, req)
	}
}
