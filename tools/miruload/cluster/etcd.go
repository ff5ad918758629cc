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
func Etcd(ctx context.Context, binary string) (*Cluster, error) {
	c, err := start("etcd", peerGrace)
	if err != nil {
		return nil, err
	}
	if err := c.etcd(ctx, binary); err != nil {
		c.Stop()
		return nil, fmt.Errorf("start etcd: %w", err)
	}
	return c, nil
}

func (c *Cluster) etcd(ctx context.Context, binary string) error {
	ports, err := listen.FreePorts(2 * replicas)
	if err != nil {
		return err
	}
	var members, clients []string
	for n := range replicas {
		clients = append(clients, fmt.Sprintf("127.0.0.1:%d", ports[n]))
		members = append(members, fmt.Sprintf("etcd-%d=http://127.0.0.1:%d", n, ports[replicas+n]))
	}
	for n := range replicas {
		name, peer, _ := strings.Cut(members[n], "=")
		err := c.started("etcd", name, binary,
			"--name="+name, "--data-dir="+filepath.Join(c.dir, name), "--log-level=warn",
			"--listen-client-urls=http://"+clients[n], "--advertise-client-urls=http://"+clients[n],
			"--listen-peer-urls="+peer, "--initial-advertise-peer-urls="+peer,
			"--initial-cluster="+strings.Join(members, ","), "--initial-cluster-state=new")
		if err != nil {
			return err
		}
	}
	return c.await(ctx, func(ctx context.Context) error {
		leader, err := etcdLeader(ctx, clients)
		// List the leader first, for clients that connect only to the leader.
		others := slices.DeleteFunc(slices.Clone(clients), func(addr string) bool { return addr == leader })
		c.endpoints = everywhere(append([]string{leader}, others...)...)
		return err
	})
}

// etcdLeader returns the address of the etcd leader. It fails if any server knows no leader, or if no server says
// that it is the leader.
func etcdLeader(ctx context.Context, servers []string) (leader string, err error) {
	for _, addr := range servers {
		var status struct {
			Header struct {
				MemberID string `json:"member_id"`
			} `json:"header"`
			Leader string `json:"leader"`
		}
		if err := post(ctx, "http://"+addr+"/v3/maintenance/status", &status); err != nil {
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

func post(ctx context.Context, url string, answer any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader("{}"))
	if err != nil {
		return err
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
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
