package etcd

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

// advertised returns the address to advertise for a listen address. It replaces a wildcard host such as 0.0.0.0,
// which other machines cannot dial.
func (c Config) advertised(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || c.AdvertiseHost == "" || !isWildcard(host) {
		return addr
	}
	return net.JoinHostPort(c.AdvertiseHost, port)
}

func isWildcard(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || (ip != nil && ip.IsUnspecified())
}

// wildcardURL returns the member's first peer URL with a wildcard host, or "" if there is none.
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

// fixPeerURL updates this member's URL in etcd's list of members to match the configuration, for example from http to
// https.
//
// This allows turning TLS on for one member at a time. After this member has restarted with TLS, its peers cannot
// dial the old URL. The update gets through anyway, because this member dials its peers, and those connections carry
// Raft messages both ways.
func (s *Server) fixPeerURL(c Config) (err error) {
	for range peerURLAttempts {
		ctx, cancel := context.WithTimeout(s.client.Ctx(), peerURLTimeout)
		err = s.updatePeerURL(ctx, c)
		if err == nil {
			cancel()
			return nil
		}
		<-ctx.Done()
		cancel()
	}
	return fmt.Errorf("update the peer address: %w; restart this placement driver to try again", err)
}

func (s *Server) updatePeerURL(ctx context.Context, c Config) error {
	list, err := s.client.MemberList(ctx)
	if err != nil {
		return err
	}
	usesTLS := func(m *etcdserverpb.Member) bool { return hasScheme(m.PeerURLs, "https://") }
	if !c.TLS.Enabled() && len(list.Members) > 1 && slices.ContainsFunc(list.Members, usesTLS) {
		c.Log.Warn("other placement drivers use TLS: restart this one with TLS (docs/operations/enable-tls.md)")
	}
	for _, m := range list.Members {
		urls := c.peerURLs(m)
		// Store this member's current address, in case it has moved. In a cluster with several members, do so only if
		// --initial-cluster confirms that address.
		if len(list.Members) == 1 || c.listsOwnAddr() {
			urls = []string{s.etcd.Config().AdvertisePeerUrls[0].String()}
		}
		if m.ID != uint64(s.etcd.Server.MemberID()) || slices.Equal(urls, m.PeerURLs) {
			continue
		}
		if _, err := s.client.MemberUpdate(ctx, m.ID, urls); err != nil {
			return err
		}
		c.Log.Info("changed the etcd peer address", "from", m.PeerURLs, "to", urls)
	}
	return nil
}

// listsOwnAddr reports whether this member's entry in --initial-cluster matches the address that the member
// advertises. It is false if the list has no other member.
func (c Config) listsOwnAddr() bool {
	listed, _ := c.members() // after an error the list is empty, and Start reports the error
	return len(listed) > 1 && c.listedAddr(listed) == c.advertised(c.PeerAddr)
}

// peerURLs returns a member's peer URLs with the configured scheme, http or https. An older release may have stored a
// wildcard host such as 0.0.0.0, which peers cannot dial. In that case, the result uses this process's advertised
// address instead.
func (c Config) peerURLs(m *etcdserverpb.Member) []string {
	if self := c.advertised(c.PeerAddr); wildcardURL(m) != "" && self != c.PeerAddr {
		return []string{c.url(self)}
	}
	var urls []string
	for _, stored := range m.PeerURLs {
		_, addr, _ := strings.Cut(stored, "://")
		urls = append(urls, c.url(addr))
	}
	return slices.Compact(urls)
}

// explainSchemes logs a hint when a starting etcd member finds no quorum. It looks up the member's own URL in etcd's
// list of members. If the scheme (http or https) differs from the configuration, TLS was turned on or off since the
// last start. The hint names this cause and the remedy.
func (s *Server) explainSchemes(c Config) {
	self := s.etcd.Server.Cluster().Member(s.etcd.Server.MemberID())
	if self == nil || hasScheme(self.PeerURLs, c.url("")) {
		return
	}
	c.Log.Error("no quorum since the TLS setting changed: start this placement driver with its former setting, "+
		"and turn TLS on for one driver at a time (docs/operations/enable-tls.md)", "stored_peer_address", self.PeerURLs)
}

func hasScheme(urls []string, scheme string) bool {
	return slices.ContainsFunc(urls, func(u string) bool { return strings.HasPrefix(u, scheme) })
}
