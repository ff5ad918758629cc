package telemetry

import (
	"net"
	"net/http"
	"net/netip"
)

// Reach says from where a Server can be used, and what it reveals.
type Reach struct {
	// AlsoLoopback opens the same port on 127.0.0.1 too. The server starts if either listener can be opened.
	AlsoLoopback bool
	// RemoteProfiles serves /debug/pprof/ to all clients, not only to those on loopback.
	RemoteProfiles bool
	// PublicFlags is the JSON of /flags, which every client may read.
	PublicFlags string
}

// openListeners returns at least one listener, or an error.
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

// guardProfile refuses remote clients: a profile shows internals and costs CPU.
func (r Reach) guardProfile(profile http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if client, _ := netip.ParseAddrPort(req.RemoteAddr); !r.RemoteProfiles && !client.Addr().IsLoopback() {
			http.Error(w, "profiles are served on loopback only: connect from 127.0.0.1, or start the process with --remote-profiles", http.StatusForbidden)
			return
		}
		profile(w, req)
	}
}
