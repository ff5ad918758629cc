package sentinel_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/sentinel"
)

func withMasterPort(host string) sentinel.Router {
	return sentinel.Router{RedisAddr: host + ":1", SentinelAddr: host + ":2", MasterAddr: host + ":6"}
}

func TestAClientGetsTheMasterPortForItsOwnNamespace(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := withMasterPort("a"), withMasterPort("b")
		f := start(t, guardOf(&pdpb.AccessPolicy{}, "shop"), b, a)
		c := f.dial()
		c.expect("sentinel get-master-addr-by-name mymaster", "*2 a 6", "sentinel get-master-addr-by-name shop", "*2 a 1")
		f.routers.Store(&[]sentinel.Router{a, b})
		c.expect("sentinel replicas mymaster", "*1 *24 name b:6", "sentinel replicas shop", "*0")
		if addr, own := f.Master(""); addr != "a:6" || own {
			t.Errorf("the master is %s, and this router: %v", addr, own)
		}

		f.routers.Store(&[]sentinel.Router{b})
		c.expect("sentinel get-master-addr-by-name mymaster", "*2 b 6")
		if _, own := f.Master(""); !own {
			t.Error("the last router is no master")
		}

		f.routers.Store(&[]sentinel.Router{three[0]}) // it has no master port
		c.expect("sentinel get-master-addr-by-name mymaster", "*2 a 1")
	})
}

func TestInClusterModeAClientGetsThePortThatNeverRedirects(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := withMasterPort("a")
		a.Namespace = "shop"
		g := guardOf(&pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1, RedisCluster: true}}})
		start(t, g, a, a).dial().expect("sentinel get-master-addr-by-name shop", "*2 a 1")
	})
}

func TestAGuestGetsThePortThatIsAlwaysAMaster(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := withMasterPort("a")
		config := sentinel.Config{Self: a, Guard: guardOf(&pdpb.AccessPolicy{Enabled: true}), NoPassword: true}
		startWith(t, config, []sentinel.Router{a}).dial().expect("sentinel get-master-addr-by-name mymaster", "*2 a 1")
	})
}
