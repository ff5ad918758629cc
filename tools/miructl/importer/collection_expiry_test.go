package importer

import (
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

func TestFieldsKeepTheirExpiries(t *testing.T) {
	t.Run("from Redis", func(t *testing.T) {
		s := startRedis(t)
		if s.admin.HTTL(t.Context(), "h", "f").Err() != nil {
			t.Skip(redistest.NeedsNewer)
		}
		importExpiringFields(t, s.admin)
	})
	t.Run("from a server that does not count them", func(t *testing.T) { importExpiringFields(t, clustertest.New(t).Redis) })
}

func importExpiringFields(t *testing.T, source *redis.Client) {
	do := func(at *redis.Client, commands ...string) {
		for _, command := range commands {
			check[any](t)(at.Do(t.Context(), argsOf(command)...).Result())
		}
	}
	check[any](t)(source.Eval(t.Context(), `for i = 1, 2100 do redis.call('hset', 'large', i, i) end return 1`, []string{"large"}).Result())
	do(source, "hset small 1 a 2 b 3 c", "hset brief 1 a", "hexpire brief 59 fields 1 1")
	hashes := []string{"large", "small"}
	for _, key := range hashes {
		do(source, "hexpire "+key+" 3600 fields 1 1", "hexpire "+key+" 59 fields 1 2")
	}
	to := clustertest.New(t)
	target := Target{Cluster: to}
	got := take(t, NewRedis(Connection{Addrs: []string{source.Options().Addr}, Timeout: timeout}, Database{}), "")
	if _, found := importInto(t, target, got); len(found) > 0 || len(got.Omitted) > 0 {
		t.Fatalf("%+v differs in %+v", got.Summary, found)
	}
	for _, key := range hashes {
		want := check[[]int64](t)(source.HPExpireTime(t.Context(), key, "1", "3").Result())
		if has := to.Redis.HPExpireTime(t.Context(), key, "1", "3").Val(); !slices.Equal(has, want) {
			t.Errorf("the fields of %s expire at %v, want %v", key, has, want)
		}
	}

	differences := func() []bulk.Difference {
		return check[[]bulk.Difference](t)(target.Compare(t.Context(), got.Dataset, new(Progress)))
	}
	do(to.Redis, "hdel large 2", "hdel small 2", "del brief")
	if found := differences(); len(found) > 0 {
		t.Errorf("without the fields that are about to expire: %+v", found)
	}
	do(to.Redis, "hpersist large fields 1 1", "hpersist small fields 1 1")
	if found := differences(); len(found) != len(hashes) {
		t.Errorf("without the expiries: %+v", found)
	}
}
