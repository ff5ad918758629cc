package e2e

import (
	"fmt"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/client"
)

// writeCollections writes each type as one record and as a tree, and a list of two pieces. It also
// changes those of the round "first", if they exist, so that stored trees take writes.
func (c *cluster) writeCollections(round string) {
	c.t.Helper()
	conn := redistest.Dial(c.t, c.router.redis)
	defer conn.Close()
	do := func(args ...string) {
		c.t.Helper()
		if answer := conn.Do(args...); strings.HasPrefix(answer, "-") {
			c.t.Fatalf("round %s, %.80q: %s", round, args, answer)
		}
	}
	distant := fmt.Sprint(time.Now().AddDate(90, 0, 0).Unix())
	for _, size := range []string{"3", "300"} {
		keys := strings.NewReplacer("@", samplePrefix+round+"/"+size, "&", samplePrefix+"first/"+size)
		do("eval", keys.Replace(`for i = 1, ARGV[1] do
			redis.call('hset', '@hash', 'field'..i, i) redis.call('sadd', '@set', 'member'..i) redis.call('zadd', '@zset', i / 7, 'member'..i)
			redis.call('rpush', '@list', 'value of '..i) redis.call('rpush', '@dropped', 'value of '..i) redis.call('xadd', '@stream', i..'-1', 'field', i)
			end`), "0", size)
		for _, line := range []string{
			"hset @hash \x00\xff " + strings.Repeat("large", 60), "expireat @hash " + distant, "srem @set member1", "zpopmin @zset", "lpop @list", "del @dropped",
			"xgroup create @stream group 0", "xreadgroup group group worker count 2 streams @stream >", "xdel @stream 1-1",
			"xgroup create @empty group $ mkstream", "pfadd @sketch a b c",
			"rpushx &list " + round, "zadd &zset xx incr 1 member2", "xadd &stream nomkstream * round " + round,
		} {
			do(strings.Fields(keys.Replace(line))...)
		}
	}
	do(append([]string{"rpush", samplePrefix + round + "/long"}, strings.Fields(strings.Repeat("a b c ", 900))...)...)
}

// withElements gives a collection a value that stands for its type and all its elements, in order.
func (c *cluster) withElements(kv *client.Client, r client.Record) client.Record {
	c.t.Helper()
	if r.Type == client.TypeString {
		return r
	}
	r.Value = []byte(r.Type.String())
	for p, err := range kv.Dump(c.t.Context(), r.Key, client.Source{}) {
		if err != nil {
			c.t.Fatal(err)
		}
		for _, e := range p.Elements {
			r.Value = fmt.Appendf(r.Value, "%q", e)
		}
	}
	return r
}

// checkToolsOnCollections looks at a round of writeCollections with each command that shows values.
func (c *cluster) checkToolsOnCollections(round string) {
	c.t.Helper()
	prefix := samplePrefix + round + "/3"
	run := func(line string) answer {
		return miructl(c.t, "", c.router.addr, strings.Fields(strings.ReplaceAll(line, "@", prefix))...)
	}
	for _, step := range []struct {
		line string
		code int
		says string
	}{
		{"kv get @hash", 0, "field3\t3\n\\x00\\xff\tlarge"},
		{"kv get @stream", 0, "group\tgroup\t2-1"},
		{"kv get @set -o json", 0, `"type": "set"`},
		{"kv get @set --raw", 3, "holds a set"},
		{"kv put @set v --if-absent", 6, "holds a set"},
		{"kv scan --prefix @l", 1, "lacks 1 collection, such as " + prefix + "list (list)"},
		{"kv scan --prefix @s --strings-only", 0, "sketch\tHYLL"},
		{"kv scan --prefix @z --keys-only", 0, "zset\n"},
		{"kv scan --prefix @z -o json", 0, `zset","type":"zset"`},
		{"kv watch @list --with-state --limit 1", 0, "change\t" + prefix + "list\tlist\t\n"},
	} {
		if got := run(step.line); got.code != step.code || !strings.Contains(got.out+got.err, step.says) {
			c.t.Errorf("%s: %+v", step.line, got)
		}
	}
	if got := miructl(c.t, run("kv scan --prefix @z -o json").out, c.router.addr, "kv", "load", "-"); !strings.Contains(got.err, "is a collection") {
		c.t.Errorf("a load of a scan: %+v", got)
	}
	if got := miructl(c.t, prefix+"set\t\n", c.router.addr, "kv", "verify", "-"); got.code != 6 || !strings.Contains(got.out, "holds a set") {
		c.t.Errorf("a comparison with an empty string: %+v", got)
	}
}
