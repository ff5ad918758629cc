package e2e

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// listedDatabase is one database, with a client at each of two routers.
type listedDatabase struct {
	*testing.T
	at [2]*redis.Client
}

func TestEndToEndListingsAndFlushesAreAtomic(t *testing.T) {
	t.Parallel()
	c := console{startCluster(t, 3, 4, fewReplicas), t.TempDir()}
	second, tokens := c.secondRouter(), map[string]string{"root": ""}
	for name, layout := range map[string]string{"spread": " --spread", "single": ""} {
		c.run("namespace create "+name+layout, "user add "+name+" --role readwrite --no-password --namespace "+name)
		tokens[name] = c.save(name, "token create "+name+" app")
	}
	open := func(router *process, token string, db int) *redis.Client {
		r := redis.NewClient(&redis.Options{Addr: router.redis, Password: token, DB: db, MaxRetries: -1, ReadTimeout: 5 * time.Minute})
		t.Cleanup(func() { r.Close() })
		eventually(t, time.Minute, "the router to serve the database", func() error { return r.Exists(t.Context(), "k").Err() })
		return r
	}
	var neighbours []*redis.Client
	for _, token := range tokens {
		neighbours = append(neighbours, open(c.router, token, 2))
		neighbours[len(neighbours)-1].Set(t.Context(), "stays", 1, 0)
	}
	for name, token := range tokens {
		at := [2]*redis.Client{open(c.router, token, 1), open(second, token, 1)}
		t.Run(name, func(t *testing.T) {
			db := listedDatabase{t, at}
			db.expectScriptsToAdmitThree()
			db.expectListingsToShowOneName()
			db.expectFlushToSpareLaterWrites()
			db.expectFlushToOutliveItsRouter(second)
		})
	}
	for _, r := range neighbours {
		if n, err := r.Exists(t.Context(), "stays").Result(); n != 1 {
			t.Errorf("safety violation: a flush has deleted the key of another database: %v", err)
		}
	}
}

func (db listedDatabase) must(cmd redis.Cmder) {
	db.Helper()
	if cmd.Err() != nil {
		db.Fatalf("%s: %v", cmd.Name(), cmd.Err())
	}
}

func (db listedDatabase) fill(keys int) {
	for first := 0; first < keys; first += 1000 {
		var pairs []any
		for i := first; i < min(first+1000, keys); i++ {
			pairs = append(pairs, fmt.Sprint("k", i), "old")
		}
		db.must(db.at[0].MSet(db.Context(), pairs...))
	}
}

func (db listedDatabase) expectScriptsToAdmitThree() {
	const admit = "if #redis.call('keys', ARGV[1] .. '*') >= 3 then return 0 end redis.call('set', KEYS[1], 1) return 1"
	ctx := db.Context()
	for round := range 10 {
		prefix := fmt.Sprint("holder", round, ":")
		var rivals sync.WaitGroup
		for i := range 8 {
			rivals.Go(func() {
				if err := db.at[i%2].Eval(ctx, admit, []string{fmt.Sprint(prefix, i)}, prefix).Err(); err != nil {
					db.Error(err)
				}
			})
		}
		rivals.Wait()
		if holders, err := db.at[0].Keys(ctx, prefix+"*").Result(); len(holders) != 3 {
			db.Errorf("safety violation: the holders are %q, %v", holders, err)
		}
	}
	db.must(db.at[0].FlushDB(ctx))
}

func (db listedDatabase) expectListingsToShowOneName() {
	const others = 500
	ctx, names := db.Context(), []string{"a", "z", "b", "y"}
	db.fill(others)
	db.must(db.at[0].Set(ctx, names[0], 1, 0))
	stop := steadily(ctx, 1, func(int) {
		if db.at[1].Rename(ctx, names[0], names[1]).Err() == nil {
			names = append(names[1:], names[0])
		}
	})
	defer stop()
	for range 30 {
		keys, size := db.at[0].Keys(ctx, "*"), db.at[0].DBSize(ctx)
		if len(keys.Val()) != others+1 || size.Val() != others+1 {
			db.Errorf("safety violation: KEYS has %d keys (%v), and DBSIZE %d (%v)", len(keys.Val()), keys.Err(), size.Val(), size.Err())
		}
	}
}

// beginFlush fills the database, and returns once a flush at the second router has deleted a key or holds its lock.
func (db listedDatabase) beginFlush() (result chan error) {
	keys, err := strconv.Atoi(cmp.Or(os.Getenv("E2E_FLUSH_KEYS"), "20000"))
	if err != nil {
		db.Fatal(err)
	}
	db.fill(keys)
	result = make(chan error, 1)
	go func() {
		began := time.Now()
		err := db.at[1].FlushDB(db.Context()).Err()
		db.Logf("the flush of %d keys ended after %v: %v", keys, time.Since(began), err)
		result <- err
	}()
	for len(result) == 0 {
		// The client reports a timeout, because the read waits for the lock.
		if n, err := db.at[0].WithTimeout(30*time.Millisecond).Exists(db.Context(), "k0").Result(); n == 0 || err != nil {
			break
		}
	}
	return result
}

func (db listedDatabase) expectFlushToSpareLaterWrites() {
	ctx, result := db.Context(), db.beginFlush()
	eventually(db.T, 5*time.Minute, "a key to be gone", func() error {
		if n, err := db.at[0].Exists(ctx, "k0").Result(); n > 0 || err != nil {
			return fmt.Errorf("%d keys: %v", n, err)
		}
		return db.at[0].MSet(ctx, "a", 1, "k999", 1, "z", 1).Err()
	})
	err := <-result
	if keys := db.at[0].Keys(ctx, "*"); err != nil || len(keys.Val()) != 3 {
		db.Errorf("safety violation: after the flush (%v), %.200v", err, keys)
	}
}

func (db listedDatabase) expectFlushToOutliveItsRouter(router *process) {
	ctx, result := db.Context(), db.beginFlush()
	router.kill()
	<-result
	eventually(db.T, 5*time.Minute, "the database to serve again", func() error { return db.at[0].DBSize(ctx).Err() })
	left, size := db.at[0].Exists(ctx, "a", "k0", "k1", "k5", "k999", "z"), db.at[0].DBSize(ctx)
	db.must(left)
	if db.Logf("%d keys are left", size.Val()); left.Val() != 6 && size.Val() != 0 {
		db.Errorf("safety violation: %v, and %v", left, size)
	}
	router.start()
	eventually(db.T, time.Minute, "the router to be ready", router.ready)
}
