package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

var shop = keyspace.Namespace{Name: "shop"}

// copyToShop imports all databases, and opens their mirror.
func copyToShop(t *testing.T, s redisServer, to Cluster) *Mirror {
	t.Helper()
	target := Target{Cluster: to, Options: bulk.Options{Inflight: 256}}
	all := Database{Into: shop.Database(0), HasDatabases: func() bool { return true }}
	if _, found := importInto(t, target, take(t, NewRedis(s.plain, all), "")); len(found) > 0 {
		t.Fatalf("the import differs in %+v", found)
	}
	source := NewRedis(s.plain, Database{})
	t.Cleanup(source.Close)
	return check[*Mirror](t)(OpenMirror(t.Context(), source, target, shop))
}

// expectMismatches compares the beginnings of "database key problem".
func expectMismatches(t *testing.T, found []Mismatch, want ...string) {
	t.Helper()
	begins := func(m Mismatch, text string) bool {
		return strings.HasPrefix(fmt.Sprintf("%d %s %s", m.Database, m.Name, m.Problem), text)
	}
	if !slices.EqualFunc(found, want, begins) {
		t.Errorf("found %+v, want %q", found, want)
	}
}

func TestAMirrorFindsAndRepairsEveryKindOfDifference(t *testing.T) {
	s, to := startRedis(t), clustertest.New(t)
	s.fillCollections()
	s.do("eval", `for i = 1, 1500 do redis.call('set', 'string'..i, i, 'ex', 3600) end redis.call('select', 3) return redis.call('set', 'three', 3)`, 0)
	m := copyToShop(t, s, to)
	expectMismatches(t, check[[]Mismatch](t)(m.CompareAll(t.Context())))
	if m.Compared.Load() != 1513 { // with the 12 of fillCollections
		t.Errorf("compared %d keys", m.Compared.Load())
	}

	check[client.Write](t)(to.Put(t.Context(), shop.Database(9).Key([]byte("left over")), nil))
	check[client.Write](t)(to.Put(t.Context(), []byte("outside"), nil))
	s.do("sadd", "wide", strings.Repeat("v", command.MaxValue+1))
	for _, change := range []string{
		"del list string1", "set string2 other keepttl", "persist string3", "expire string4 7200", "expire set 3600", "move string5 3",
		"zincrby zset 0.0000001 m9", "xack stream workers 2-1", "xgroup createconsumer empty g ann", "set small/set text", "rpush new\n a",
	} {
		s.do(argsOf(change)...)
	}
	// Half a second later is within the tolerance.
	s.do("eval", `return redis.call('pexpire', 'string6', redis.call('pttl', 'string6') + 500)`, 0)
	found := check[[]Mismatch](t)(m.CompareAll(t.Context()))
	expectMismatches(t, found,
		"0 empty holds a stream", "0 list is not in Redis", "0 new\n is missing", "0 set expires never", "0 small/set holds a set, in Redis text",
		"0 stream holds", "0 string1 is not in Redis", "0 string2 holds 2, in Redis other", "0 string3 expires 2", "0 string4 expires 2",
		"0 string5 is not in Redis", "0 wide cannot be carried: set with a field or member over 4 MiB",
		"0 zset holds", "3 string5 is missing", "9 left over is not in Redis")
	some := []Key{{3, "three"}, {0, "list"}, {0, "list"}, {5, "nowhere"}}
	expectMismatches(t, check[[]Mismatch](t)(m.Compare(t.Context(), some)), "0 list is not in Redis")

	expectMismatches(t, check[[]Mismatch](t)(m.Repair(t.Context(), found)), "0 wide cannot be carried")
	expectMismatches(t, check[[]Mismatch](t)(m.CompareAll(t.Context())), "0 wide cannot be carried")
	if _, kept, err := to.Get(t.Context(), []byte("outside")); !kept {
		t.Errorf("a key outside the namespace is gone: %v", err)
	}
}

// lagging writes a key after the first read, as a replication tool that is a moment behind.
type lagging struct {
	Cluster
	key, value []byte
}

func (c lagging) BatchGet(ctx context.Context, keys [][]byte, options ...client.ReadOption) []client.Answer {
	defer c.Put(ctx, c.key, c.value)
	return c.Cluster.BatchGet(ctx, keys, options...)
}

func TestAMirrorDoesNotReportAKeyThatCatchesUp(t *testing.T) {
	s := startRedis(t)
	m := copyToShop(t, s, clustertest.New(t))
	s.do("set", "k", "new")
	m.target.Cluster = lagging{m.target.Cluster, shop.Database(0).Key([]byte("k")), []byte("new")}
	expectMismatches(t, check[[]Mismatch](t)(m.CompareAll(t.Context())))
}

func TestAMirrorRefusesASourceThatIsNotOneNamespace(t *testing.T) {
	many := startRedis(t, "--databases", "32")
	many.do("eval", `redis.call('select', 16) return redis.call('set', 'k', 'v')`, 0)
	for want, s := range map[string]redisServer{"database 16 has keys": many, "Redis Cluster": startRedis(t, "--cluster-enabled", "yes")} {
		source := NewRedis(s.plain, Database{})
		if _, err := OpenMirror(t.Context(), source, Target{}, shop); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		source.Close()
	}
}

func TestARepairDeletesNothingForAnEmptyOrRestartedRedis(t *testing.T) {
	s := startRedis(t)
	s.do("set", "k", "v")
	m := copyToShop(t, s, clustertest.New(t))
	s.do("flushall")
	found := check[[]Mismatch](t)(m.CompareAll(t.Context()))
	expectRefusal := func(why string) {
		t.Helper()
		if _, err := m.Repair(t.Context(), found); !errors.Is(err, ErrDoubtfulSource) || !strings.Contains(err.Error(), why) {
			t.Errorf("got %v, want %q", err, why)
		}
		expectMismatches(t, check[[]Mismatch](t)(m.Compare(t.Context(), []Key{{0, "k"}})), "0 k is not in Redis")
	}
	expectRefusal("has no keys")
	s.do("set", "other", "v")
	m.source.info["run_id"] = "an earlier process"
	expectRefusal("has restarted")
}
