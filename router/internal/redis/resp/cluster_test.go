package resp_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func shopIsACluster(c *resp.Config) {
	policy := resptest.NamespacePolicy(true)
	policy.Namespaces[0].RedisCluster = true
	c.Guard = guard.Open()
	c.Guard.Enforce(policy)
}

func TestClusterModeDescribesOneMasterWithAllSlots(t *testing.T) {
	r := serveMasterPort(t, shopIsACluster)
	r.replaced.Store(true)
	c := redistest.Dial(t, r.redisPort)
	for _, step := range [][2]string{
		{"cluster slots", "-NOAUTH"},
		{"hello 2 auth shop pw", "mode cluster"},
		{"info", "redis_mode:cluster"},
		{"info", "cluster_enabled:1"},
		{"cluster slots", "*1 *4 :0 :16383 *4 b :6 ID *0 *4 a :6 ID *0"},
		{"cluster shards", "slots *2 :0 :16383 nodes *2 *14 id ID port :6 ip b endpoint b role master"},
		{"cluster nodes", "ID b:6@0 master - 0 0 1 connected 0-16383 ID a:6@0 myself,slave ID 0 0 1 connected"},
		{"cluster info", "cluster_known_nodes:2"},
		{"cluster myid", "ID"},
		{"cluster keyslot 123456789", ":12739"}, // the check value of the CRC
		{"cluster keyslot a{123456789}{b}", ":12739"},
		{"cluster keyslot {}foo", ":9500"},
		{"cluster keyslot", "-ERR wrong number"},
		{"cluster failover", "-ERR unknown subcommand"},
		{"hello 2 auth wiki pw", "mode standalone"},
		{"cluster slots", "cluster support disabled"},
	} {
		got := regexp.MustCompile(`\$\d+`).ReplaceAllString(c.Do(strings.Fields(step[0])...), "")
		got = regexp.MustCompile("[0-9a-f]{40}").ReplaceAllString(strings.Join(strings.Fields(got), " "), "ID")
		if !strings.Contains(got, step[1]) {
			t.Errorf("%s: got %q, want %q", step[0], got, step[1])
		}
	}
}

func TestClusterModeRedirectsOnlyOnTheMasterPort(t *testing.T) {
	r := serveMasterPort(t, shopIsACluster)
	c := redistest.Dial(t, r.masterPort)
	resptest.Exchange(t, c, "auth shop pw; mset foo 1 bar 2; multi; incr foo", "+OK +OK +OK +QUEUED")
	r.replaced.Store(true)
	resptest.Exchange(t, c, "exec; ping; get foo; readonly; mget foo bar; incr foo; readwrite", "-EXECABORT +PONG -MOVED +OK *2 1 2 -MOVED +OK")
	if got := c.Do("get", "foo"); got != "-MOVED 12182 b:6\r\n" {
		t.Errorf("got %q", got)
	}
	resptest.Exchange(t, redistest.Dial(t, r.redisPort), "auth shop pw; incr foo", "+OK :2")
}

func TestClusterModeNamesTheFlagThatARouterLacks(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), shopIsACluster)
	resptest.Exchange(t, c, "auth shop pw; set k v", "+OK +OK")
	if got := c.Do("cluster", "slots"); !strings.Contains(got, "--sentinel-master-addr") {
		t.Errorf("got %q", got)
	}
}
