package etcd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"

	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
)

// peerAnswer is another driver's answer to the question of which etcd cluster it belongs to. The question goes to
// etcd's peer address, where etcd answers even without a quorum.
type peerAnswer struct {
	addr string
	// These fields hold the ID and the members of the etcd cluster to which the answering process belongs, if any.
	cluster string
	members []*membership.Member
	// willing is set if the answering process is ready to bootstrap a new cluster: its directory is empty, and it has
	// found no cluster to join.
	willing bool
	// err is the reason why the answer has no list of members.
	err error
}

// askPeers asks all other members in the given list, concurrently, which etcd cluster they belong to.
func (c Config) askPeers(ctx context.Context, listed []member) []peerAnswer {
	others := slices.DeleteFunc(slices.Clone(listed), func(m member) bool { return m.name == c.Name })
	answers := make([]peerAnswer, len(others))
	var calls sync.WaitGroup
	for i, m := range others {
		calls.Go(func() { answers[i] = c.askPeer(ctx, c.url(m.addr)) })
	}
	calls.Wait()
	return answers
}

func (c Config) askPeer(ctx context.Context, peerURL string) peerAnswer {
	header, body, err := c.get(ctx, peerURL+"/members")
	answer := peerAnswer{addr: firstAddr([]string{peerURL}), willing: header.Get(willingHeader) == "true", err: err}
	if err != nil {
		return answer
	}
	var members []*membership.Member
	if json.Unmarshal(body, &members) != nil || len(members) == 0 || slices.Contains(members, nil) {
		answer.err = errors.New("it is not a member of a cluster")
		return answer
	}
	answer.cluster, answer.members = header.Get("X-Etcd-Cluster-ID"), members
	return answer
}

// awaitVersion delays a join until the etcd cluster has agreed on its version, which takes a new cluster some
// seconds. A member that joined earlier would exit as "incompatible".
//
// It polls the peer at peerAddr. If the peer does not answer, the join goes ahead, except in a cluster of one member.
// A failed join would leave such a cluster without a quorum.
func (c Config) awaitVersion(ctx context.Context, peerAddr string, members int) error {
	return c.await(ctx, func() error {
		_, body, err := c.get(ctx, c.url(peerAddr)+"/version")
		if err != nil && members == 1 {
			return fmt.Errorf("the only placement driver does not answer at its etcd peer address %s: %w; check that this machine can reach it", peerAddr, err)
		}
		if bytes.Contains(body, []byte("not_decided")) {
			return errors.New("the other placement drivers are still setting up their new cluster: try again in a few seconds")
		}
		return ctx.Err()
	})
}

// get sends an HTTP GET request to another etcd member. It opens a new connection, with the same TLS certificates
// that etcd uses.
func (c Config) get(ctx context.Context, target string) (_ http.Header, body []byte, err error) {
	transport := &http.Transport{DisableKeepAlives: true}
	if c.TLS.Enabled() {
		if transport.TLSClientConfig, err = c.TLS.ClientConfig(); err != nil {
			return nil, nil, err
		}
	}
	// Closing the idle connections also cancels a dial that is still running after the request has timed out.
	defer transport.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return nil, nil, err
	}
	resp, err := transport.RoundTrip(req)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, nil, fmt.Errorf("no answer in %v", askTimeout)
	}
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	return resp.Header, body, err
}

// findServing returns the client URLs of the working etcd cluster to which the peers belong. It fails if no peer's
// cluster has a quorum, or if the peers belong to several working clusters.
func (c Config) findServing(ctx context.Context, answers []peerAnswer) ([]string, error) {
	serving := make([][]string, len(answers))
	var probes sync.WaitGroup
	for i, a := range answers {
		probes.Go(func() {
			if urls := c.clientURLs(a); c.serves(ctx, urls) {
				serving[i] = urls
			}
		})
	}
	probes.Wait()
	first := slices.IndexFunc(serving, func(urls []string) bool { return urls != nil })
	if first < 0 {
		return nil, errors.New("the other placement drivers have no quorum, or their etcd client addresses are unreachable: " +
			"start them, or if most have new addresses or empty directories, recover from the stores (docs/operations/placement-driver.md)")
	}
	for i, a := range answers {
		if serving[i] != nil && a.cluster != answers[first].cluster {
			return nil, fmt.Errorf("the placement drivers at %s and %s serve different clusters: stop the wrong one, or correct --initial-cluster",
				answers[first].addr, a.addr)
		}
	}
	return serving[first], nil
}

// clientURLs returns the client URLs of the members in a peer's answer, except the member with this process's name.
func (c Config) clientURLs(a peerAnswer) (urls []string) {
	for _, m := range a.members {
		if m.Name != c.Name {
			urls = append(urls, m.ClientURLs...)
		}
	}
	return urls
}

// Port is an address at which an etcd member says that it can be reached.
type Port struct {
	Addr string
	// Peer is true for the address at which etcd's members exchange Raft messages. It is false for etcd's client
	// address, which a new driver calls in order to join.
	Peer bool
}

// PortsOf returns the published addresses of the named member. It returns none if that member uses TLS and this
// member does not, or the reverse.
func (s *Server) PortsOf(name string) []Port {
	for _, m := range s.etcd.Server.Cluster().Members() {
		if m.Name == name && hasScheme(m.ClientURLs, Config{TLS: s.files}.url("")) {
			return []Port{{firstAddr(m.PeerURLs), true}, {firstAddr(m.ClientURLs), false}}
		}
	}
	return nil
}

// Reach tests whether another member's port is reachable, by opening a new connection. An existing etcd connection is
// no proof. The other member may have opened it, or it may predate a change of address or certificate.
func (s *Server) Reach(ctx context.Context, p Port) error {
	c := Config{TLS: s.files}
	if !p.Peer {
		_, _, err := c.get(ctx, c.url(p.Addr)+"/version")
		return err
	}
	answer := c.askPeer(ctx, c.url(p.Addr))
	if answer.err == nil && answer.cluster != s.etcd.Server.Cluster().ID().String() {
		return errors.New("a member of another cluster answers there")
	}
	return answer.err
}
