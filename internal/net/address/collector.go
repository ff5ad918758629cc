package address

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"strings"
)

// Collector checks the gRPC address of an OpenTelemetry collector: host:port, http://host:port or
// https://host[:port].
func Collector(addr string) error {
	_, _, err := SplitCollector(addr)
	return err
}

// SplitCollector parses the address of an OpenTelemetry collector. It returns the host:port, and whether to use TLS.
func SplitCollector(addr string) (hostPort string, secure bool, err error) {
	if !strings.Contains(addr, "://") {
		return addr, false, Dial(addr)
	}
	u, err := url.Parse(addr)
	switch {
	case err != nil || u.Hostname() == "" || (u.Scheme != "http" && u.Scheme != "https"):
		return "", false, errors.New("write host:port, or https://host:port for TLS")
	case u.User != nil || u.RawQuery != "" || u.Fragment != "" || strings.Trim(u.Path, "/") != "":
		return "", false, errors.New("give the collector's gRPC port, usually 4317, without a path or a user")
	case u.Scheme == "http":
		return u.Host, false, Dial(u.Host)
	}
	hostPort = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
	return hostPort, true, Dial(hostPort)
}
