package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
)

// One of two members has no quorum and never serves.
func TestAMemberThatNeverServedStops(t *testing.T) {
	t.Parallel()
	configs := listed(t, 2)
	closeAll(t, startAll(t, configs...)...)
	s, err := etcd.Start(t.Context(), configs[0])
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := s.Close(ctx); err != nil {
		t.Error(err)
	}
}

// Members listen on all interfaces, as in containers, and advertise reachable addresses.
func TestMembersOnWildcardAddressesFindEachOther(t *testing.T) {
	t.Parallel()
	addrs := etcdtest.FreeAddrs(t, 4)
	var first *etcd.Server
	for i, name := range []string{"a", "b"} {
		c := etcd.Config{Name: name, Dir: t.TempDir(), AdvertiseHost: "127.0.0.1", ClientAddr: wildcardAddr(addrs[2*i]), PeerAddr: wildcardAddr(addrs[2*i+1])}
		if first != nil {
			c.Join = addrs[:1]
		}
		s, err := etcd.Start(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close(context.Background())
		select {
		case <-s.Ready():
		case <-time.After(time.Minute):
			t.Fatalf("%s does not serve", name)
		}
		if first == nil {
			first = s
		}
	}
	list, err := first.Client().MemberList(t.Context())
	if err != nil || len(list.Members) != 2 {
		t.Fatalf("%v, %v", list, err)
	}
	for _, m := range list.Members {
		for _, url := range append(m.PeerURLs, m.ClientURLs...) {
			if !strings.HasPrefix(url, "http://127.0.0.1:") {
				t.Errorf("others are told to reach %s at %s", m.Name, url)
			}
		}
	}
}

// wildcardAddr is an address of this machine, listened on at all of them.
func wildcardAddr(addr string) string { return strings.Replace(addr, "127.0.0.1", "0.0.0.0", 1) }

// A running member can be removed. It must not appear healthy afterwards.
func TestARemovedMemberReportsItsRemoval(t *testing.T) {
	t.Parallel()
	members := startAll(t, listed(t, 2)...)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	remove(ctx, t, members[0].Client(), "b")
	if err := members[1].Failure(ctx); err == nil {
		t.Error("the removed member says nothing")
	}
}

// remove removes the named member. etcd refuses that while it elects a leader, and a response may be lost.
func remove(ctx context.Context, t *testing.T, c *clientv3.Client, name string) {
	t.Helper()
	list, err := c.MemberList(ctx, clientv3.WithSerializable())
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(list.Members, func(m *etcdserverpb.Member) bool { return m.Name == name })
	if i < 0 {
		t.Fatalf("%s is not among %v", name, list.Members)
	}
	for {
		_, err := c.MemberRemove(ctx, list.Members[i].ID)
		if err == nil || errors.Is(err, rpctypes.ErrMemberNotFound) {
			return
		}
		if ctx.Err() != nil {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func TestAMemberThatCannotStartDoesNotJoin(t *testing.T) {
	t.Parallel()
	addrs := etcdtest.FreeAddrs(t, 4)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	a, err := etcd.Start(ctx, etcd.Config{Name: "a", Dir: t.TempDir(), ClientAddr: addrs[0], PeerAddr: addrs[1]})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close(context.Background())
	<-a.Ready()
	taken, err := net.Listen("tcp", addrs[2])
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	b := etcd.Config{Name: "b", Dir: t.TempDir(), ClientAddr: addrs[2], PeerAddr: addrs[3], Join: []string{addrs[0]}}
	if _, err := etcd.Start(ctx, b); err == nil {
		t.Fatal("it started on a port that is taken")
	}
	b.ClientAddr, b.PeerAddr = addrs[3], "pd.example.com:7512" // etcd listens on no name
	if _, err := etcd.Start(ctx, b); err == nil {
		t.Fatal("it started on a name")
	}
	if names := a.Members(); len(names) != 1 {
		t.Errorf("the members are %q", names)
	}
}

// The member first advertises a wildcard address, and a reachable one after a restart.
func TestAMemberUpdatesItsAdvertisedAddress(t *testing.T) {
	t.Parallel()
	addrs := etcdtest.FreeAddrs(t, 4)
	c := etcd.Config{Name: "a", Dir: t.TempDir(), ClientAddr: wildcardAddr(addrs[0]), PeerAddr: wildcardAddr(addrs[1])}
	for _, host := range []string{"", "127.0.0.1"} {
		c.AdvertiseHost = host
		s, err := etcd.Start(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		<-s.Ready()
		want := "http://" + addrs[1]
		if host == "" {
			want = "http://" + c.PeerAddr
		}
		waittest.UntilNil(t, "the member advertises "+want, func() error {
			list, err := s.Client().MemberList(t.Context())
			if err == nil && list.Members[0].PeerURLs[0] != want {
				return fmt.Errorf("with the host %q others are told %q", host, list.Members[0].PeerURLs)
			}
			return err
		})
		if host == "" {
			b := etcd.Config{Name: "b", Dir: t.TempDir(), ClientAddr: addrs[2], PeerAddr: addrs[3], Join: []string{addrs[0]}}
			if _, err := etcd.Start(t.Context(), b); err == nil || !strings.Contains(err.Error(), "wildcard address") {
				t.Errorf("another joins whom it cannot reach: %v", err)
			}
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// A member that was forced to continue alone restarts with the same flags. It must not remove
// a member that joined since.
func TestANewClusterIsForcedOnlyOnce(t *testing.T) {
	t.Parallel()
	addrs := etcdtest.FreeAddrs(t, 4)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	start := func(c etcd.Config) *etcd.Server {
		t.Helper()
		s, err := etcd.Start(ctx, c)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close(context.Background()) })
		select {
		case <-s.Ready():
		case <-ctx.Done():
			t.Fatal(c.Name, "does not serve")
		}
		return s
	}
	alone := etcd.Config{Name: "a", Dir: t.TempDir(), ClientAddr: addrs[0], PeerAddr: addrs[1], Alone: true}
	a := start(alone)
	start(etcd.Config{Name: "b", Dir: t.TempDir(), ClientAddr: addrs[2], PeerAddr: addrs[3], Join: []string{addrs[0]}})
	if err := a.Close(ctx); err != nil {
		t.Fatal(err)
	}
	if names := start(alone).Members(); len(names) != 2 {
		t.Errorf("started again, it has dropped who joined: %q are left", names)
	}
}
