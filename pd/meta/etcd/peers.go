package etcd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
)

// peerAnswer is another driver's answer to the question of which etcd cluster it belongs to. The question goes to
// etcd's peer address, where etcd answers even without a quorum.
type peerAnswer struct {
	addr string
	// These fields hold the ID and the members of the etcd cluster to which the answering process belongs, if any.
	cluster string
	members []*membership.Member
	// These fields are set if the answering process has an empty directory. See [ballot].
	token, vote string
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
	answer := peerAnswer{addr: firstAddr([]string{peerURL}), token: header.Get(tokenHeader), vote: header.Get(voteHeader), err: err}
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

var errNoVersion = errors.New("the other placement drivers are still setting up their new cluster: if this lasts, start a majority of them")

// checkVersion fails until the peer's cluster has agreed on its version, which takes a new cluster some seconds. A
// member that joined earlier would exit as "incompatible".
func (c Config) checkVersion(ctx context.Context, peerAddr string) error {
	_, body, err := c.get(ctx, c.url(peerAddr)+"/version")
	if err != nil {
		return fmt.Errorf("a placement driver does not answer at its etcd peer address %s: %w; check that this machine can reach it", peerAddr, err)
	}
	if bytes.Contains(body, []byte("not_decided")) {
		return errNoVersion
	}
	return nil
}

// awaitVersion waits until checkVersion passes. It gives up on a silent peer if etcd has other members to ask.
func (c Config) awaitVersion(ctx context.Context, peerAddr string, members int) error {
	return c.await(ctx, func() error {
		if err := c.checkVersion(ctx, peerAddr); members == 1 || errors.Is(err, errNoVersion) {
			return err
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
// cluster has a quorum, or if the peers belong to several clusters.
func (c Config) findServing(ctx context.Context, answers []peerAnswer) ([]string, error) {
	if err := checkOneCluster(answers); err != nil {
		return nil, err
	}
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
	return serving[first], nil
}

// checkOneCluster fails if the peers belong to several clusters, with or without a quorum. A joining etcd takes its
// IDs from the first peer that answers, and could thus revive a lost member of the wrong cluster.
func checkOneCluster(answers []peerAnswer) error {
	known := slices.DeleteFunc(slices.Clone(answers), func(a peerAnswer) bool { return a.err != nil })
	for _, a := range known {
		if a.cluster != known[0].cluster {
			return fmt.Errorf("the placement drivers at %s and %s belong to different clusters: stop the wrong one, or correct --initial-cluster",
				known[0].addr, a.addr)
		}
	}
	return nil
}

// clientURLs returns the client URLs of the voters in a peer's answer, except the member with this process's name.
func (c Config) clientURLs(a peerAnswer) (urls []string) {
	for _, m := range a.members {
		if m.Name != c.Name && !m.IsLearner {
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

// Peer is an etcd that answers at the address of another member.
type Peer struct {
	Name string
	// Foreign is set if it belongs to another etcd cluster.
	Foreign    bool
	clientURLs []string
}

// Peers asks the other members for their cluster, and returns those that answer. It needs no quorum.
func (s *Server) Peers(ctx context.Context) (peers []Peer) {
	cluster := s.etcd.Server.Cluster()
	others := slices.DeleteFunc(cluster.Members(), func(m *membership.Member) bool { return m.ID == s.etcd.Server.MemberID() })
	answers := make([]peerAnswer, len(others))
	var calls sync.WaitGroup
	for i, m := range others {
		calls.Go(func() { answers[i] = Config{TLS: s.files}.askPeer(ctx, cmp.Or(m.PeerURLs...)) })
	}
	calls.Wait()
	for i, a := range answers {
		if a.err == nil {
			peers = append(peers, Peer{nameOf(others[i]), a.cluster != cluster.ID().String(), others[i].ClientURLs})
		}
	}
	return peers
}

func nameOf(m *membership.Member) string { return cmp.Or(m.Name, firstAddr(m.PeerURLs)) }

// DialPeer returns a client that reads from the peer's own database.
func (s *Server) DialPeer(p Peer) (*clientv3.Client, error) { return Dial(p.clientURLs, s.files, nil) }
