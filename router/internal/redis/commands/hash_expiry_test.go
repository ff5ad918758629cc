package commands_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// The times are absolute or zero, so that no reply depends on a clock.
func TestExpiryOfFieldsEqualsThatOfRedis(t *testing.T) {
	redis := redistest.Redis(t)
	if !strings.Contains(redistest.Dial(t, redis).Do("httl", "h", "fields", "2", "f"), "`numfields`") {
		t.Skip(redistest.NeedsNewer) // Valkey words its errors differently
	}
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	keys := []string{"h1", "h2", "{t}h"}
	draw := formsOf(`hset K F 1 F 2; hset K F 1 F 2; hsetnx K F 3; hdel K F; hincrby K F 1; hlen K; hmget K F...; exists K; copy K K replace; rename K K
		hexpireat K SECONDS FIELDS; hexpireat K SECONDS IF FIELDS; hpexpireat K MS FIELDS; hpexpireat K MS IF FIELDS; hexpire K 0 IF FIELDS; hpexpire K 0 FIELDS
		hpersist K FIELDS; hexpiretime K FIELDS; hpexpiretime K FIELDS; httl nokey FIELDS; hpttl nokey FIELDS
		hexpire nokey BAD fields 1 a; httl nokey fields 2 a; httl nokey other 1 a; hpersist nokey fields 0 a`, map[string][]string{
		"K": keys, "F": {"a", "b", "c", "''"}, "IF": {"nx", "XX", "gt", "lt"}, "FIELDS": {"fields 1 F", "fields 3 F F F"},
		"SECONDS": {"1", "9000000000", "9000000001"}, "MS": {"9000000000000", "9000000000001", "70368744177663"},
		"BAD": {"x", "-1", "70368744177"},
	})
	for seed := range uint64(4) {
		redistest.Run(t, redistest.Dial(t, redis), redistest.Dial(t, addr), redistest.ThreeWays(seed, 400, keys, draw))
	}
}

func TestAnExpiredFieldIsAbsentForEveryCommand(t *testing.T) {
	for command, want := range map[string]string{
		"hget h a": "$-1", "hlen h": ":1", "hsetnx h a 1": ":1", "hincrby h a 1": ":1", "hdel h a": ":0", "hkeys h": "*1\r\n$1\r\nb",
		"hpersist h fields 1 a": "*1\r\n:-2", "exists all": ":0", "del all": ":0", "get all": "$-1", "setnx all v": ":1", "lpush all v": ":1",
		"copy all other": ":0", "eval return(redis.call('hlen','h')) 0": ":1",
		"hsetex h fnx fields 1 a 1": ":1", "hsetex h fxx keepttl fields 1 a 1": ":0", "hsetex all xx fields 1 a 1": ":0",
		"hgetex h persist fields 1 a": "*1\r\n$-1", "hgetdel h fields 1 a": "*1\r\n$-1",
	} {
		store := resptest.NewStore()
		c := resptest.Dial(t, store, nil)
		for _, key := range []string{"h", "all"} {
			c.Do("hset", key, "a", "7")
			c.Do("hexpire", key, "3600", "fields", "1", "a")
		}
		c.Do("hset", "h", "b", "8")
		var ttl int
		if _, err := fmt.Sscanf(c.Do("httl", "h", "fields", "1", "a"), "*1\r\n:%d", &ttl); err != nil || ttl < 3000 || ttl > 3600 {
			t.Fatalf("the TTL is %d, %v", ttl, err)
		}
		store.Mu.Lock()
		store.Skew += 2 * time.Hour
		store.Mu.Unlock()
		if got := c.Do(strings.Fields(command)...); got != want+"\r\n" {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
	}
}
