package report

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/proto/diagpb"
)

// source is one way to fetch the diagnostics of a process. The request goes through a router, or directly to the
// process's gRPC port or metrics port.
type source struct {
	name string
	get  func(context.Context, *diagpb.GetPageRequest) ([]byte, error)

	contacted bool
	// failure says why the first request to this source of diagnostics failed, or is "". A source that has failed is
	// not tried again, so an unresponsive process costs only one short wait.
	failure string
}

// sourcesOf returns the ways to fetch a process's diagnostics, in the order in which they are tried:
//
//  1. Through a router. This needs only an administrator's login, and works through a tunnel.
//  2. From the process's main (gRPC) port. With TLS, miructl needs the certificate of a store, router or driver for
//     this.
//  3. From the process's metrics port. This works even if certificates have expired, or the process is still
//     starting.
func (c *collector) sourcesOf(p process) (all []*source) {
	call := func(ctx context.Context, conn *grpc.ClientConn, req *diagpb.GetPageRequest) ([]byte, error) {
		resp, err := diagpb.NewDiagnosticsClient(conn).GetPage(ctx, req)
		p.metricsAddr = cmp.Or(resp.GetMetricsAddr(), p.metricsAddr)
		return resp.GetContent(), err
	}
	add := func(name string, get func(context.Context, *diagpb.GetPageRequest) ([]byte, error)) {
		all = append(all, &source{name: name, get: get})
	}
	if p.addr != "" {
		for _, r := range c.relays {
			add("through router "+cleanAddress(r.addr), func(ctx context.Context, req *diagpb.GetPageRequest) ([]byte, error) {
				if p.addr != r.addr {
					req.Process = p.addr
				}
				return call(ctx, r.conn, req)
			})
		}
		add("at its main port", func(ctx context.Context, req *diagpb.GetPageRequest) ([]byte, error) {
			if c.config.TLS.Enabled() && c.config.TLS.Cert == "" {
				return nil, errNoCertificate
			}
			conn, err := c.connect(p.addr)
			if err != nil {
				return nil, err
			}
			defer conn.Close()
			return call(ctx, conn, req)
		})
	}
	add("at its metrics port", func(ctx context.Context, req *diagpb.GetPageRequest) ([]byte, error) {
		return getOverHTTP(ctx, p.metricsPort(), req)
	})
	return all
}

// readPage fetches one diagnostic output of a process and returns it with users' data removed. Each source is a way to
// reach the process, and the sources are tried in order. If all fail, the second result lists the reasons.
func (c *collector) readPage(ctx context.Context, sources []*source, p page) (content []byte, why string) {
	var causes []string
	for _, s := range sources {
		if !s.contacted {
			_, s.failure = c.readFrom(ctx, s, c.pages()[0], c.config.ContactTimeout)
			s.contacted = true
		}
		if why = s.failure; why == "" {
			content, why = c.readInTurn(ctx, s, p)
		}
		switch {
		case why == "":
			return content, ""
		case ctx.Err() != nil:
			return nil, string(errStopped)
		}
		causes = append(causes, s.name+": "+why)
	}
	return nil, strings.Join(causes, "\n")
}

// readInTurn reads one page of a process's diagnostics, such as a CPU profile. A process can take only one CPU
// profile at a time. If it is already taking one, readInTurn waits and retries once. That happens when a store and a
// router share a process, because miructl profiles them concurrently.
func (c *collector) readInTurn(ctx context.Context, s *source, p page) (content []byte, why string) {
	if content, why = c.readFrom(ctx, s, p, c.config.Timeout); why != string(errProfiling) {
		return content, why
	}
	select {
	case <-time.After(c.config.CPUProfile + profileSlack):
		return c.readFrom(ctx, s, p, c.config.Timeout)
	case <-ctx.Done():
		return nil, why
	}
}

func (c *collector) readFrom(ctx context.Context, s *source, p page, timeout time.Duration) (content []byte, why string) {
	req := &diagpb.GetPageRequest{Page: p.id}
	if p.id == diagpb.Page_PAGE_CPU_PROFILE {
		req.Seconds = uint32(c.config.CPUProfile / time.Second)
		timeout += c.config.CPUProfile
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	content, err := s.get(ctx, req)
	if err == nil {
		content, err = p.clean(content)
	}
	return content, c.explain(p.file+" "+s.name, err)
}

// getOverHTTP fetches one diagnostic output from a metrics port. It sends no credentials, follows no redirection and
// uses no proxy.
func getOverHTTP(ctx context.Context, addr string, req *diagpb.GetPageRequest) ([]byte, error) {
	if !plainAddress.MatchString(addr) {
		return nil, errNoMetricsAddr
	}
	get, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+req.Path(), nil)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{DialContext: dialMetricsPort, DisableKeepAlives: true}
	defer transport.CloseIdleConnections() // this also cancels a dial that is still in progress
	resp, err := transport.RoundTrip(get)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	content, err := readAtMost(resp.Body, diagpb.MaxPageBytes)
	switch code := resp.StatusCode; {
	case code == http.StatusOK, code == http.StatusServiceUnavailable && req.Page == diagpb.Page_PAGE_READINESS:
		return content, err
	case req.Page == diagpb.Page_PAGE_VERSION:
		return nil, errMalformed
	case code == http.StatusForbidden:
		return nil, errLocalOnly
	case code == http.StatusNotFound:
		return nil, errOldRelease
	}
	return nil, fmt.Errorf("%s: %.200s", resp.Status, content)
}

// dialMetricsPort connects to a metrics port. If the port is on this machine, the connection is made from a loopback
// address, because by default the port serves profiles only to loopback clients.
func dialMetricsPort(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	local, remote := conn.LocalAddr().(*net.TCPAddr), conn.RemoteAddr().(*net.TCPAddr)
	if local.IP.IsLoopback() || !local.IP.Equal(remote.IP) {
		return conn, nil
	}
	loopback := &net.TCPAddr{IP: net.IPv6loopback}
	if remote.IP.To4() != nil {
		loopback.IP = net.IPv4(127, 0, 0, 1)
	}
	if second, err := (&net.Dialer{LocalAddr: loopback, Timeout: time.Second}).DialContext(ctx, network, remote.String()); err == nil {
		conn.Close()
		return second, nil
	}
	return conn, nil
}

func readAtMost(r io.Reader, limit int) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if len(content) > limit {
		return nil, errTooLarge
	}
	return content, err
}
