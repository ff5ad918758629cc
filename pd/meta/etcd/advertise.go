package etcd

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

// advertised returns the address to advertise for a listen address. Other machines cannot dial
// a wildcard.
func (c Config) advertised(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || c.AdvertiseHost == "" || !isWildcard(host) {
		return addr
	}
	return net.JoinHostPort(c.AdvertiseHost, port)
}

func isWildcard(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}

// wildcardURL returns a URL with a wildcard host, "" if there is none.
func wildcardURL(m *etcdserverpb.Member) string {
	i := slices.IndexFunc(m.PeerURLs, func(text string) bool {
		u, err := url.Parse(text)
		return err == nil && isWildcard(u.Hostname())
	})
	if i < 0 {
		return ""
	}
	return m.PeerURLs[i]
}

// fixPeerURL replaces a wildcard peer URL that an older release advertised. It was harmless
// only in a cluster of one.
func (s *Server) fixPeerURL(c Config) error {
	ctx, cancel := context.WithTimeout(s.client.Ctx(), 10*time.Second)
	defer cancel()
	list, err := s.client.MemberList(ctx)
	if err != nil {
		return fmt.Errorf("read the members: %w", err)
	}
	self := c.advertised(c.PeerAddr)
	for _, m := range list.Members {
		if m.ID == uint64(s.etcd.Server.MemberID()) && wildcardURL(m) != "" && self != c.PeerAddr {
			_, err = s.client.MemberUpdate(ctx, m.ID, []string{c.url(self)})
		}
	}
	return err
}
