package etcd_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
)

// Member a cannot dial b, and so takes it for inactive, as after a late dial to a former address.
// Both serve over the connections that b has opened.
func TestAMemberIsReplacedWhileEtcdTakesAnotherForInactive(t *testing.T) {
	t.Parallel()
	addrs := etcdtest.FreeAddrs(t, 9)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	config := func(i int) etcd.Config {
		return etcd.Config{Name: string(rune('a' + i)), Dir: t.TempDir(), ClientAddr: addrs[2*i], PeerAddr: addrs[2*i+1]}
	}
	var configs []etcd.Config
	for i := range 3 {
		c := config(i)
		c.InitialCluster = "a=" + addrs[1] + ",b=" + addrs[8] + ",c=" + addrs[5]
		configs = append(configs, c)
	}
	members := startAll(t, configs...)
	if err := members[0].Reach(ctx, members[1].PortsOf("b")[0]); err == nil {
		t.Error("a new connection has reached b at an address where nothing listens")
	}
	if err := members[2].Close(ctx); err != nil {
		t.Fatal(err)
	}

	members[0].TakeLead(t) // a learner must dial the leader
	replacement := config(2)
	replacement.Join = addrs[:1]
	replaced := startAll(t, replacement)[0]
	if names := replaced.Members(); !slices.Equal(slices.Sorted(slices.Values(names)), []string{"a", "b", "c"}) {
		t.Errorf("the members are %q", names)
	}
}
