package e2e

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/partition"
)

// nameNear finds a namespace whose hash lies between two distances above that of another.
func nameNear(other string, least, most partition.Hash) string {
	hashOf := func(name string) partition.Hash { return partition.Of(keyspace.Namespace{Name: name}.Prefix()) }
	for i := 0; ; i++ {
		name := fmt.Sprint("n", i)
		if distance := hashOf(name) - hashOf(other); least <= distance && distance <= most {
			return name
		}
	}
}

// isolateNamespaces separates two namespaces with close hashes while one of them is written. The first
// run of the command is killed together with the placement driver.
func (c *cluster) isolateNamespaces(kv *client.Client) {
	ctl, shards := console{c, c.t.TempDir()}, len(c.shardList())
	neighbour, latecomer := nameNear("shop", 1<<18, 1<<19), nameNear("shop", 1, 1<<17)
	ctl.run("namespace create shop", "namespace create everywhere --spread")
	ctl.expect("namespace create "+neighbour, 0, "with shop, and they wait for each other's large commits")
	ctl.expect("namespace isolate everywhere", 3, "is spread")
	ctl.expect("namespace isolate shop --dry-run", 0, "2 splits would leave namespace shop alone")
	ctl.expect("namespace isolate shop --dry-run", 0, fmt.Sprintf("adds 2 shards, so the cluster will have %d; shards never merge", shards+2))
	stopWriting := c.keepIncrementing(kv, "{__ns:shop__}0:count")

	c.killAtFirstLine("split 1 of 2", "namespace", "isolate", "shop")
	c.pd.kill()
	c.pd.start()
	c.awaitHealthy()
	for range 2 {
		if out := c.ctl("namespace", "isolate", "shop"); !strings.Contains(out, "also has 0.024 % of the root's") {
			c.t.Errorf("printed %q", out)
		}
	}
	own := nameNear(neighbour, 1<<20, 1<<21)
	ctl.run("user add --no-password --role readonly " + own)
	ctl.expect("namespace create --own-shard --with-user "+own, 6, "exists already")
	if n := len(c.shardList()); n != shards+2 {
		c.t.Errorf("%d shards have become %d", shards, n)
	}
	ctl.expect("namespace create "+latecomer, 3, "which namespace shop has to itself")
	c.ctl("namespace", "create", own, "--own-shard")
	stopWriting()
	for _, name := range []string{"shop", own} {
		ctl.expect("namespace show "+name, 0, "), isolated")
	}
	c.awaitReplicated()
}

// killAtFirstLine kills miructl as soon as it has printed a text as progress.
func (c *cluster) killAtFirstLine(text string, args ...string) {
	cmd := exec.CommandContext(c.t.Context(), built(c.t, "miructl"), append(args, "--endpoints", c.pd.addr)...)
	progress, err := cmd.StderrPipe()
	if err != nil {
		c.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	lines, seen := bufio.NewScanner(progress), ""
	for !strings.Contains(seen, text) && lines.Scan() {
		seen += lines.Text() + "\n"
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	if !strings.Contains(seen, text) {
		c.t.Fatalf("miructl printed %q", seen)
	}
}

// keepIncrementing expects each increment of a new key to count once, until stop.
func (c *cluster) keepIncrementing(kv *client.Client, key string) (stop func()) {
	var stopped atomic.Bool
	var writer errgroup.Group
	writer.Go(func() error {
		for want := int64(1); !stopped.Load(); want++ {
			if sum, err := kv.Increment(context.Background(), []byte(key), 1); err != nil || sum != want {
				return fmt.Errorf("increment %d of %s returned %d, %w", want, key, sum, err)
			}
		}
		return nil
	})
	c.t.Cleanup(func() { stopped.Store(true) })
	return func() {
		stopped.Store(true)
		if err := writer.Wait(); err != nil {
			c.t.Error(err)
		}
	}
}
