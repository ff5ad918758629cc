package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/net/listen"
)

const replicas = 3

// Etcd starts three etcd servers with default settings, which include fsync. The leader comes first in the cluster's
// endpoints.
func Etcd(ctx context.Context, binary string) (*Cluster, error) { return startEtcd(ctx, binary, false) }

// EtcdWithTLS is [Etcd] with mutual TLS for clients and peers.
func EtcdWithTLS(ctx context.Context, binary string) (*Cluster, error) {
	return startEtcd(ctx, binary, true)
}

func startEtcd(ctx context.Context, binary string, secured bool) (*Cluster, error) {
	c, err := start("etcd", peerGrace)
	if err != nil {
		return nil, err
	}
	if err := c.etcd(ctx, binary, secured); err != nil {
		c.Stop()
		return nil, fmt.Errorf("start etcd: %w", err)
	}
	return c, nil
}

func (c *Cluster) etcd(ctx context.Context, binary string, secured bool) error {
	ports, err := listen.FreePorts(2 * replicas)
	if err != nil {
		return err
	}
	scheme, flags := "http://", []string{"--log-level=warn", "--initial-cluster-state=new"}
	if secured {
		if err := c.issueCertificate(); err != nil {
			return err
		}
		scheme = "https://"
		for _, side := range []string{"--", "--peer-"} {
			flags = append(flags, side+"cert-file="+c.tls.Cert, side+"key-file="+c.tls.Key, side+"trusted-ca-file="+c.tls.CA, side+"client-cert-auth")
		}
	}
	config, err := c.tls.ClientConfig()
	if err != nil {
		return err
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: config}}
	var members, clients []string
	for n := range replicas {
		clients = append(clients, fmt.Sprintf("127.0.0.1:%d", ports[n]))
		members = append(members, fmt.Sprintf("etcd-%d=%s127.0.0.1:%d", n, scheme, ports[replicas+n]))
	}
	for n := range replicas {
		name, peer, _ := strings.Cut(members[n], "=")
		err := c.started("etcd", name, binary, append(slices.Clip(flags),
			"--name="+name, "--data-dir="+filepath.Join(c.dir, name),
			"--listen-client-urls="+scheme+clients[n], "--advertise-client-urls="+scheme+clients[n],
			"--listen-peer-urls="+peer, "--initial-advertise-peer-urls="+peer, "--initial-cluster="+strings.Join(members, ","))...)
		if err != nil {
			return err
		}
	}
	return c.await(ctx, func(ctx context.Context) error {
		leader, err := etcdLeader(ctx, client, scheme, clients)
		// List the leader first, for clients that connect only to the leader.
		others := slices.DeleteFunc(slices.Clone(clients), func(addr string) bool { return addr == leader })
		c.endpoints = everywhere(append([]string{leader}, others...)...)
		return err
	})
}

// etcdLeader returns the address of the etcd leader. It fails if any server knows no leader, or if no server says
// that it is the leader.
func etcdLeader(ctx context.Context, client *http.Client, scheme string, servers []string) (leader string, err error) {
	for _, addr := range servers {
		var status struct {
			Header struct {
				MemberID string `json:"member_id"`
			} `json:"header"`
			Leader string `json:"leader"`
		}
		if err := post(ctx, client, scheme+addr+"/v3/maintenance/status", &status); err != nil {
			return "", err
		}
		switch status.Leader {
		case "", "0":
			return "", fmt.Errorf("%s knows no leader", addr)
		case status.Header.MemberID:
			leader = addr
		}
	}
	if leader == "" {
		return "", fmt.Errorf("no leader among %v", servers)
	}
	return leader, nil
}

func post(ctx context.Context, client *http.Client, url string, answer any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader("{}"))
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(answer)
}
