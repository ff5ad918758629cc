package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// expectRedis repeats a command on new connections until its reply or error has the text.
func expectRedis(t *testing.T, o redis.Options, line, text string) {
	t.Helper()
	eventually(t, 30*time.Second, line, func() error {
		options := o
		options.MaxRetries = -1
		r := redis.NewClient(&options)
		defer r.Close()
		var args []any
		for word := range strings.FieldsSeq(line) {
			args = append(args, word)
		}
		if got := fmt.Sprint(r.Do(t.Context(), args...).Result()); !strings.Contains(got, text) {
			return fmt.Errorf("%s in database %d", got, o.DB)
		}
		return nil
	})
}

func TestEndToEndAnApplicationMovesFromRedisIntoANamespace(t *testing.T) {
	c, ca, _ := protectedConsole(t)
	addr := redistest.Redis(t)
	expectRedis(t, redis.Options{Addr: addr}, "set k zero", "OK")
	expectRedis(t, redis.Options{Addr: addr, DB: 3}, "hset k f three", "1")
	encryption, err := tlsconfig.Files{CA: ca}.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	in := func(secret string, db int) redis.Options {
		return redis.Options{Addr: c.router.redis, TLSConfig: encryption, Password: secret, DB: db}
	}

	c.run("namespace create shop", "user add shop --namespace shop --role readwrite --no-password", "kv put k root")
	shop := c.save("shop", "token create shop app")
	c.expect("import redis "+addr+" --namespace shop", 0, "1 in database 0, 1 in database 3")
	expectRedis(t, in(shop, 0), "get k", "zero")
	expectRedis(t, in(shop, 3), "hget k f", "three")
	c.expect("kv get k --token-file @shop", 0, "zero")
	c.expect("cluster status --token-file @shop", 3, "needs the role monitor")
	c.expect("namespace show shop --token-file @shop", 0, "2 keys")

	support := c.save("support", "token create admin support --namespace shop")
	c.expect("namespace set shop --keyspace-events KQ", 2, "give letters of")
	c.expect("namespace set shop --redis-mode on", 2, "give standalone or cluster")
	c.run("namespace set shop --keyspace-events Ex --redis-mode cluster")
	c.run("quota set --namespace shop --keys 2", "backup create @backup --users")
	expectRedis(t, in(shop, 5), "set more 1", "OOM namespace shop has reached its quota")
	c.expect("cluster health", 0, "namespace shop has reached its quota of 2 keys")

	c.expect("backup restore @backup --namespace shop", 6, "the cluster holds keys")
	c.expect("backup restore @backup --namespace shp", 6, `it has ["shop"]`)
	c.expect("backup restore @backup --namespace shop --to-namespace copy --spread", 0, "applied: namespace copy")
	copied := c.save("copy", "token create admin copy --namespace copy")
	expectRedis(t, in(copied, 3), "hget k f", "three")
	expectRedis(t, in(copied, 0), "config get notify-keyspace-events", "xE")
	c.expect("namespace show copy", 0, "redis mode  cluster")
	c.expect("user ls --token-file @copy", 3, "needs the role admin")

	// A killed router may still serve the namespace, as far as the placement driver knows.
	killAll(c.router)
	c.expect("namespace rm shop --yes --timeout 1s", 5, "is closed and may still have keys")
	c.expect("namespace create shop", 6, "is being removed")
	c.router.start()
	// A run that begins before the router reports deletes the keys, and leaves the rest to the next run.
	c.expect("namespace rm shop", 0, "removed namespace shop")
	c.expect("namespace rm copy --yes", 0, "removed namespace copy and 2 keys")
	c.run("namespace create shop")
	c.expect("namespace show shop", 0, "0 keys")
	expectRedis(t, in(shop, 0), "get k", "WRONGPASS")

	c.expect("backup restore @backup --namespace shop --users", 0, "applied: user shop\napplied: quota of namespace shop")
	c.expect("namespace show shop", 0, "redis mode  cluster")
	expectRedis(t, in(support, 0), "get k", "zero")
	expectRedis(t, in(shop, 0), "config get notify-keyspace-events", "xE")
	expectRedis(t, in(shop, 0), "get k", "zero")
	c.expect("kv get k", 0, "root")
}

func TestEndToEndReleasedDataStaysInDatabase0(t *testing.T) {
	t.Parallel()
	for _, build := range []string{"4484d27-disk", "d355b60-disk", "95bb30e-disk"} {
		t.Run(build, func(t *testing.T) {
			t.Parallel()
			c := console{planWithLog(t, 4, "disk"), t.TempDir()}
			stored := c.startStored(build)
			database := func(db int) redis.Options { return redis.Options{Addr: c.router.redis, DB: db} }
			c.expect("namespace create shop", 0, "created")
			expectRedis(t, database(0), "config set notify-keyspace-events Kg", "OK")
			c.expect("auth export", 0, `"keyspaceEvents": "gK"`)

			expectRedis(t, database(1), "flushdb", "OK")
			c.expectSamples(stored)
			r := redis.NewClient(new(database(0)))
			defer r.Close()
			listed := r.Keys(t.Context(), samplePrefix+"*").Val()
			for quoted, f := range stored {
				if f.ExpiryMs == 0 && !slices.ContainsFunc(listed, func(key string) bool { return fmt.Sprintf("%q", key) == quoted }) {
					t.Fatalf("database 0 lacks %.100s", quoted)
				}
			}
		})
	}
}
