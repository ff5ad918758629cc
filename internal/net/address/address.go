// Package address rejects network addresses that can never work, so that no process keeps trying to use them. It
// checks the syntax only: a name that does not resolve now may resolve later.
package address

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strings"
)

// Form is a function that checks the syntax of one kind of address, such as an etcd endpoint. It accepts the same
// syntax as the library that later gets the address, such as the etcd client.
type Form func(addr string) error

// Error reports a malformed network address.
type Error struct {
	Source string // the flag, variable or file that the address came from
	Addr   string
	Cause  error
}

func (e *Error) Error() string { return fmt.Sprintf("%s %q: %v", e.Source, e.Addr, e.Cause) }

// Check returns an *Error if f rejects the address.
func (f Form) Check(source, addr string) error {
	if err := f(addr); err != nil {
		return &Error{source, addr, err}
	}
	return nil
}

// Usable returns the valid addresses of a list, without surrounding spaces. It skips each invalid address, and passes
// its error to the function "warn". If all addresses are invalid, Usable returns an error instead.
func Usable(f Form, source string, list []string, warn func(error)) ([]string, error) {
	var good []string
	var bad []error
	for _, addr := range list {
		if addr = strings.TrimSpace(addr); addr == "" {
			continue
		}
		if err := f.Check(source, addr); err != nil {
			bad = append(bad, err)
		} else {
			good = append(good, addr)
		}
	}
	if len(good) == 0 && len(list) > 0 {
		if len(bad) == 0 {
			return nil, &Error{source, strings.Join(list, ","), errors.New("give at least one host:port")}
		}
		return nil, bad[0]
	}
	for _, err := range bad {
		warn(err)
	}
	return good, nil
}

// Listen checks a host:port to listen on. Port 0 or an empty port selects a free port.
func Listen(addr string) error {
	_, _, err := split(addr)
	return err
}

// Dial checks a host:port to connect to.
func Dial(addr string) error {
	_, port, err := split(addr)
	if err == nil && port == 0 {
		return errors.New("give the port that the server listens on, from 1 to 65535")
	}
	return err
}

// GRPC checks a gRPC target: host:port or unix:PATH.
func GRPC(addr string) error {
	if strings.HasPrefix(addr, "unix:") {
		return nil
	}
	return Dial(addr)
}

// Router checks a router's address: host:port, or a host alone, for which the Go client uses port 443.
func Router(addr string) error {
	if validHost(strings.Trim(addr, "[]")) {
		return nil
	}
	return Dial(addr)
}

// Etcd checks an etcd endpoint: host:port, unix:PATH, unixs:PATH, or an HTTP or HTTPS URL with a port.
func Etcd(addr string) error {
	if strings.HasPrefix(addr, "unixs:") {
		return nil
	}
	if u, err := url.Parse(addr); err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https") {
		return Dial(u.Host)
	}
	return GRPC(addr)
}

// Members checks a comma-separated list of name=host:port entries. An address may have a URL scheme.
func Members(list string) error {
	for member := range strings.SplitSeq(list, ",") {
		name, addr, ok := strings.Cut(strings.TrimSpace(member), "=")
		if !ok || name == "" {
			return fmt.Errorf("%q is not of the form name=host:port", member)
		}
		if _, rest, ok := strings.Cut(addr, "://"); ok {
			addr = rest
		}
		if err := Listen(addr); err != nil {
			return fmt.Errorf("member %s: %w", name, err)
		}
	}
	return nil
}

// Collide reports whether two listening addresses conflict. They conflict if they have the same port, and their hosts
// are equal or one is a wildcard. Host names are not resolved, so Collide can miss a conflict.
func Collide(a, b string) bool {
	hostA, portA, _ := split(a) // a malformed address gets port 0, which never collides
	hostB, portB, _ := split(b)
	wildcard := func(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }
	return portA != 0 && portA == portB && (hostA == hostB || wildcard(hostA) || wildcard(hostB))
}

func split(addr string) (host string, port int, err error) {
	if scheme, _, ok := strings.Cut(addr, "://"); ok {
		return "", 0, fmt.Errorf("write host:port, without %s://", scheme)
	}
	if strings.ContainsAny(addr, ",; \t") {
		return "", 0, errors.New("write one host:port without spaces; where several are allowed, separate them with commas")
	}
	host, service, err := net.SplitHostPort(addr)
	switch {
	case !strings.Contains(addr, ":"):
		return "", 0, errors.New("write both host and port, as host:port")
	case err != nil:
		return "", 0, errors.New("write host:port, or [address]:port for IPv6")
	case !validHost(host):
		return "", 0, fmt.Errorf("%q is neither a host name nor an IP address", host)
	}
	if port, err = net.LookupPort("tcp", service); err != nil {
		return "", 0, fmt.Errorf("%q is not a port: give a number up to 65535", service)
	}
	return host, port, nil
}

// validHost reports whether host is an IP address or a possible host name. It is lenient, because /etc/hosts allows
// unusual names.
func validHost(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	return !strings.ContainsAny(host, ":/\\,;=@*?#$\"'<>{}[] \t") && !strings.Contains(host, "..") && !overflows(host)
}

// overflows reports whether a host looks like an IPv4 address with a part above 255.
func overflows(host string) bool {
	var a, b, c, d uint
	_, err := fmt.Sscanf(host+"\n", "%d.%d.%d.%d\n", &a, &b, &c, &d)
	return err == nil && max(a, b, c, d) > 255
}
