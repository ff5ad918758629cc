package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/types"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// ErrTaken means that this driver cannot join etcd, because a running member already has its name.
var ErrTaken = errors.New("the name is in use")

// join adds this process to the etcd cluster at the given endpoints, and returns all members. If a stopped member has
// the same name, join removes that member first. The data directory must be empty.
//
// An earlier call may have added the member, and then crashed before etcd started. join reuses that member instead of
// adding another.
func (c Config) join(ctx context.Context, endpoints []string, peerAddr string) (members []member, err error) {
	client, err := Dial(endpoints, c.TLS, c.Log)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	self := c.url(peerAddr)
	list, err := client.MemberList(ctx)
	if err != nil {
		return nil, fmt.Errorf("ask %s for the members of the cluster: %w; name the etcd client addresses of placement drivers that run with --join",
			strings.Join(endpoints, ","), err)
	}
	if c.MayJoin != nil {
		if err := c.MayJoin(ctx, client); err != nil {
			return nil, err
		}
	}
	all := list.Members
	for _, m := range list.Members {
		if at := wildcardURL(m); at != "" && m.Name != c.Name {
			return nil, fmt.Errorf("%s advertises the wildcard address %s: restart it with --advertise-addr, then start this one", m.Name, at)
		}
	}
	if i := slices.IndexFunc(all, func(m *etcdserverpb.Member) bool { return m.ID == list.Header.MemberId }); i >= 0 {
		if err := c.awaitVersion(ctx, firstAddr(all[i].PeerURLs), len(all)); err != nil {
			return nil, err
		}
	}
	var peers []member
	for _, m := range all {
		peers = append(peers, member{m.Name, firstAddr(m.PeerURLs)})
	}
	if err := checkOneCluster(c.askPeers(ctx, peers)); err != nil {
		return nil, err
	}
	added := slices.ContainsFunc(all, func(m *etcdserverpb.Member) bool { return isAdded(m, self) })
	// If a dead member has this process's name, remove it to make way. That is safe: MemberList needs a quorum, and
	// has just succeeded without that member.
	if i := slices.IndexFunc(all, func(m *etcdserverpb.Member) bool { return m.Name == c.Name }); i >= 0 {
		if all, err = c.remove(ctx, client, list.Header.ClusterId, all[i]); err != nil {
			return nil, err
		}
	}
	if !added {
		all, err = c.add(ctx, client, self)
		if errors.Is(err, rpctypes.ErrTooManyLearners) {
			return nil, errors.New("another placement driver has not finished joining: start it, or remove it with miructl pd remove; miructl cluster health names it")
		}
		if err != nil {
			return nil, fmt.Errorf("add %s at %s to the cluster: %w; see miructl cluster health, and if the others run, "+
				"restart them one at a time and start this one again", c.Name, self, err)
		}
	}
	for _, m := range all {
		c.awaitListing(ctx, m, self)
		for _, url := range m.PeerURLs {
			_, addr, _ := strings.Cut(url, "://")
			name := m.Name
			if url == self {
				name = c.Name
			}
			members = append(members, member{name, addr})
		}
	}
	return members, nil
}

// isAdded reports whether m is a new etcd member with the given URL that has not started yet. Such a member has an
// empty name. The name distinguishes it from an old member with the same URL.
func isAdded(m *etcdserverpb.Member, url string) bool {
	return m.Name == "" && slices.Contains(m.PeerURLs, url)
}

// A joining driver replaces the etcd member that has the same name, for example after the loss of a disk. remove
// takes that old member out of the cluster, and returns the remaining members. It fails if the old member is still
// running.
func (c Config) remove(ctx context.Context, client *clientv3.Client, cluster uint64, old *etcdserverpb.Member) ([]*etcdserverpb.Member, error) {
	if err := c.checkDead(ctx, client, cluster, old); err != nil {
		return nil, err
	}
	resp, err := client.MemberRemove(ctx, old.ID)
	if err != nil {
		return nil, fmt.Errorf("remove the former %s from the cluster: %w", c.Name, err)
	}
	c.Log.Info("replacing the stopped placement driver of this name", "former", old.PeerURLs)
	return resp.Members, nil
}

// checkDead makes sure that an old etcd member has stopped, before this process replaces it. It returns ErrTaken if
// the member answers, or keeps renewing its etcd lease.
//
// A silent member might just be restarting, so checkDead gives it some time. That wait is skipped if this process
// occupies the member's address.
func (c Config) checkDead(ctx context.Context, client *clientv3.Client, cluster uint64, old *etcdserverpb.Member) (err error) {
	addr := firstAddr(old.PeerURLs)
	taken := fmt.Errorf("%w: %s is running at %s: stop it first, or choose another --name", ErrTaken, c.Name, addr)
	for began := time.Now(); ; {
		if c.askPeer(ctx, cmp.Or(old.PeerURLs...)).cluster == types.ID(cluster).String() {
			return taken
		}
		leased := false
		if c.HoldsLease != nil {
			if leased, err = c.HoldsLease(ctx, client, old.Name); err != nil {
				return err
			}
		}
		switch waited := time.Since(began); {
		case leased && waited > 3*c.grace:
			return taken
		case !leased && (waited > c.grace || addr == c.advertised(c.PeerAddr)):
			return nil
		}
		select {
		case <-time.After(maxEntryPause):
		case <-ctx.Done():
			return fmt.Errorf("find out whether the former %s runs: %w", c.Name, ctx.Err())
		}
	}
}

// serves reports whether a member at one of the URLs answers a request that needs the quorum.
func (c Config) serves(ctx context.Context, clientURLs []string) bool {
	client, err := Dial(clientURLs, c.TLS, c.Log)
	if err != nil {
		return false
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, aliveTimeout)
	defer cancel()
	_, err = client.MemberList(ctx)
	return err == nil
}

// add registers this process as a learner. It retries while another learner is joining, because etcd allows only one.
func (c Config) add(ctx context.Context, client *clientv3.Client, self string) ([]*etcdserverpb.Member, error) {
	again := time.NewTicker(500 * time.Millisecond)
	defer again.Stop()
	for {
		resp, err := client.MemberAddAsLearner(ctx, []string{self})
		switch {
		case err == nil:
			return resp.Members, nil
		case !errors.Is(err, rpctypes.ErrTooManyLearners):
			return nil, err
		}
		select {
		case <-again.C:
		case <-ctx.Done():
			return nil, err
		}
	}
}

// awaitListing waits until the etcd member m knows that this process has joined. At startup, our etcd fetches the
// list of members from an arbitrary peer, and exits if the list does not include us.
//
// There is no need to wait if m is unreachable, because our etcd will then ask another peer.
func (c Config) awaitListing(ctx context.Context, m *etcdserverpb.Member, self string) {
	if len(m.ClientURLs) == 0 {
		return // a member without client URLs has never started
	}
	client, err := Dial(m.ClientURLs, c.TLS, c.Log)
	if err != nil {
		return
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, aliveTimeout)
	defer cancel()
	again := time.NewTicker(50 * time.Millisecond)
	defer again.Stop()
	for {
		// Use a serializable read, which shows the local state that our etcd will get from this peer.
		list, err := client.MemberList(ctx, clientv3.WithSerializable())
		if err != nil || slices.ContainsFunc(list.Members, func(m *etcdserverpb.Member) bool { return isAdded(m, self) }) {
			return
		}
		<-again.C
	}
}

// isNew reports whether the directory never belonged to a member.
func (c Config) isNew() bool {
	_, err := os.Stat(filepath.Join(c.Dir, "member", "wal"))
	return errors.Is(err, os.ErrNotExist)
}
