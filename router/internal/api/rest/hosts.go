package rest

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Hosts lists the names under which a server may be reached.
//
// Another site can point its own DNS name at this server (DNS rebinding). Browsers then treat that site's pages and
// this server as the same origin, and only the Host header reveals the attack. No site can use an IP address or
// localhost in this way, so those are always allowed.
type Hosts []string

var hostName = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9_.-]*[A-Za-z0-9_])?$`)

// Check verifies that every entry is a host name or an IP address. Its error message names the given command-line
// flag.
func (h Hosts) Check(flag string) error {
	for _, host := range h {
		if _, err := netip.ParseAddr(host); err != nil && !hostName.MatchString(host) {
			return fmt.Errorf("--%s has %q: give host names or IP addresses without scheme, port or wildcard, such as db.example.org", flag, host)
		}
	}
	return nil
}

// Has reports whether h contains the host name, ignoring case.
func (h Hosts) Has(name string) bool {
	return slices.ContainsFunc(h, func(listed string) bool { return strings.EqualFold(listed, name) })
}

// Allow reports whether a request with the given Host header may be served. IP addresses, localhost and the names in
// h are allowed.
func (h Hosts) Allow(header string) bool {
	// Allow a request without a Host header. Host names are restricted only to stop DNS rebinding. That attack needs
	// a browser, and browsers always send the header.
	if header == "" {
		return true
	}
	name := (&url.URL{Host: header}).Hostname()
	_, err := netip.ParseAddr(name)
	return err == nil || strings.EqualFold(name, "localhost") || h.Has(name)
}

// admitHost answers a request whose Host header is refused, and then returns false.
func (h *handler) admitHost(w http.ResponseWriter, r *http.Request) bool {
	if h.config.CheckHost == nil {
		return true
	}
	switch d := h.config.CheckHost(r.Host); {
	case d == nil:
		return true
	case d.Reason == kvpb.Reason_REASON_NOT_READY:
		refuseRequest(w, r, d)
	default:
		refuseAs(w, http.StatusForbidden, d)
	}
	return false
}
