package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
)

func TestAnEmptyMemberWaitsForItsPeersAndJoinsThem(t *testing.T) {
	t.Parallel()
	configs, members := bootstrapThree(t)
	closeAll(t, members...)
	configs[2].Dir = t.TempDir()
	empty := begin(t, configs[2])
	empty.awaitWaiting("no quorum of placement drivers answers")
	startAll(t, configs[:2]...)
	expectMember(t, empty.serving())
}

func TestTwoEmptyMembersBootstrapNothingBesideOneWithData(t *testing.T) {
	t.Parallel()
	configs, members := bootstrapThree(t)
	closeAll(t, members[1:]...)
	configs[1].Dir, configs[2].Dir = t.TempDir(), t.TempDir()
	for _, empty := range []*starting{begin(t, configs[1]), begin(t, configs[2])} {
		empty.awaitWaiting("recover from the stores")
	}
}

// Member b has crashed after an older release added it as a voter. The quorum needs b, so it finds no cluster that serves.
func TestAClusterOfOneGrowsByItsList(t *testing.T) {
	t.Parallel()
	configs := listed(t, 3)
	configs[0].InitialCluster = ""
	first := startAll(t, configs[0])[0]
	putKey(t, first)
	if err := configs[0].AwaitVersion(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := first.Client().MemberAdd(t.Context(), []string{"http://" + configs[1].PeerAddr}); err != nil {
		t.Fatal(err)
	}
	startAll(t, configs[1])
	expectMember(t, startAll(t, configs[2])[0])
}

func TestAMajorityBootstrapsAClusterAndTheLastMemberFollows(t *testing.T) {
	t.Parallel()
	configs := listed(t, 3)
	members := startAll(t, configs[:2]...)
	putKey(t, members[0])
	if err := configs[0].AwaitVersion(t.Context()); err != nil {
		t.Fatal(err)
	}
	closeAll(t, members[1])
	expectMember(t, startAll(t, configs[2])[0])
}

func TestAMemberMovesOnlyIfItsOriginalIsDead(t *testing.T) {
	t.Parallel()
	configs, members := bootstrapThree(t)
	original := configs[2]
	expectRefusal := func(c etcd.Config, want string) {
		t.Helper()
		if _, err := begin(t, c).result(); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("want %q, got %v", want, err)
		}
	}
	closeAll(t, members[2])
	empty, copied := moved(t, original, t.TempDir()), moved(t, original, t.TempDir())
	if err := os.CopyFS(copied.Dir, os.DirFS(original.Dir)); err != nil {
		t.Fatal(err)
	}
	running := startAll(t, original)
	expectRefusal(empty, "is running at")
	expectRefusal(copied, "is a copy")

	closeAll(t, running...)
	expectRefusal(copied, "is a copy")
	empty.HoldsLease = func(context.Context, *clientv3.Client, string) (bool, error) { return true, nil }
	expectRefusal(empty, "is running at")
	for dir, want := range map[string]string{t.TempDir(): "at another address", original.Dir: "put its new address"} {
		unlisted := moved(t, original, dir)
		unlisted.InitialCluster = original.InitialCluster
		expectRefusal(unlisted, want)
	}

	for _, dir := range []string{original.Dir, t.TempDir()} {
		c := moved(t, original, dir)
		s := startAll(t, c)[0]
		expectMember(t, s)
		port := s.PortsOf(c.Name)[0]
		if err := members[0].Reach(t.Context(), port); err != nil || port.Addr != c.PeerAddr {
			t.Errorf("it has published %v: %v", port, err)
		}
		closeAll(t, s)
	}
}

// listed returns the configurations of members a, b and so on, which list each other.
func listed(t *testing.T, n int) []etcd.Config {
	addrs, configs := etcdtest.FreeAddrs(t, 2*n), make([]etcd.Config, n)
	var list []string
	for i := range configs {
		configs[i] = etcd.Config{Name: string(rune('a' + i)), Dir: t.TempDir(), ClientAddr: addrs[2*i], PeerAddr: addrs[2*i+1]}
		list = append(list, configs[i].Name+"="+configs[i].PeerAddr)
	}
	for i := range configs {
		configs[i].InitialCluster = strings.Join(list, ",")
	}
	return configs
}

func moved(t *testing.T, c etcd.Config, dir string) etcd.Config {
	addrs := etcdtest.FreeAddrs(t, 2)
	c.InitialCluster = strings.Replace(c.InitialCluster, c.PeerAddr, addrs[1], 1)
	c.Dir, c.ClientAddr, c.PeerAddr = dir, addrs[0], addrs[1]
	return c
}

// bootstrapThree starts a cluster with TLS.
func bootstrapThree(t *testing.T) ([]etcd.Config, []*etcd.Server) {
	configs, node := listed(t, 3), tlstest.NewAuthority(t).Node(t)
	for i := range configs {
		configs[i].TLS = node
	}
	members := startAll(t, configs...)
	for _, s := range members {
		putKey(t, s)
	}
	return configs, members
}

func putKey(t *testing.T, s *etcd.Server) {
	t.Helper()
	waittest.UntilNil(t, "a write", func() error {
		_, err := s.Client().Put(t.Context(), "key", "value")
		return err
	})
}

// expectMember expects one of three members of the cluster in which putKey has written.
func expectMember(t *testing.T, s *etcd.Server) {
	t.Helper()
	waittest.UntilNil(t, "the key and three members", func() error {
		resp, err := s.Client().Get(t.Context(), "key")
		if names := slices.Sorted(slices.Values(s.Members())); err == nil && (resp.Count != 1 || !slices.Equal(names, []string{"a", "b", "c"})) {
			return fmt.Errorf("%d keys, members %q", resp.Count, names)
		}
		return err
	})
}

// startAll starts members together, and waits until they serve.
func startAll(t *testing.T, configs ...etcd.Config) (members []*etcd.Server) {
	t.Helper()
	var all []*starting
	for _, c := range configs {
		all = append(all, begin(t, c))
	}
	for _, s := range all {
		members = append(members, s.serving())
	}
	return members
}

func closeAll(t *testing.T, members ...*etcd.Server) {
	t.Helper()
	for _, s := range members {
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// starting is a call of Start in the background.
type starting struct {
	t       *testing.T
	waiting atomic.Value // a string
	cancel  func()
	done    chan struct{}
	server  *etcd.Server
	err     error
}

func begin(t *testing.T, c etcd.Config) *starting {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	s := &starting{t: t, cancel: cancel, done: make(chan struct{})}
	c.Waiting = func(cause error) { s.waiting.Store(cause.Error()) }
	go func() {
		defer close(s.done)
		defer cancel()
		s.server, s.err = etcd.Start(ctx, c.WithShortGrace())
	}()
	t.Cleanup(func() {
		if server, err := s.result(); err == nil {
			server.Close(context.Background())
		}
	})
	return s
}

func (s *starting) result() (*etcd.Server, error) {
	<-s.done
	return s.server, s.err
}

func (s *starting) serving() *etcd.Server {
	s.t.Helper()
	server, err := s.result()
	if err != nil {
		s.t.Fatal(err)
	}
	select {
	case <-server.Ready():
	case <-time.After(time.Minute):
		s.t.Fatal("a member does not serve")
	}
	return server
}

func (s *starting) awaitWaiting(want string) {
	s.t.Helper()
	waittest.UntilNil(s.t, "it waits with: "+want, func() error {
		if cause := fmt.Sprint(s.waiting.Load()); !strings.Contains(cause, want) {
			return errors.New(cause)
		}
		return nil
	})
}
