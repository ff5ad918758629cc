package commands_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func TestRenameAndCopyWorkOverAnyKeys(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), func(*resp.Config) {})
	resptest.Exchange(t, c, "set {t}a 1 exat 4102444800; rename {t}a {t}b; mget {t}a {t}b; expiretime {t}b", "+OK +OK *2 $-1 1 :4102444800")
	resptest.Exchange(t, c, "set {t}a 2; renamenx {t}a {t}b; copy {t}a {t}b; copy {t}a {t}b replace; ttl {t}b", "+OK :0 :0 :1 :-1")
	resptest.Exchange(t, c, "rename {t}a other; copy none other; rename {t}a {t}a; mget {t}a other", "+OK :0 -ERR *2 $-1 2")
	resptest.Exchange(t, c, "expireat other 4102444800; copy other a; expiretime a; rename a a", ":1 :1 :4102444800 +OK")
}

// fillList pushes 10 MB, which is more than a job may copy to another hash.
func fillList(t *testing.T, c *redistest.Conn, key string) {
	t.Helper()
	for i := range 10 {
		resptest.Exchange(t, c, "rpush "+key+" "+strings.Repeat("v", 1e6), fmt.Sprint(":", i+1))
	}
}

func TestACollectionOfAnySizeMovesWithinItsHash(t *testing.T) {
	m := resptest.NewStore()
	c := resptest.Dial(t, m, func(c *resp.Config) { c.Guard = resptest.GuardWithNamespaces() })
	fillList(t, c, "{t}a")
	resptest.Exchange(t, c, "expireat {t}a 4102444800; sadd {t}b x; renamenx {t}a {t}b; rename {t}a {t}b; exists {t}a; llen {t}b", ":1 :1 :0 +OK :0 :10")
	resptest.Exchange(t, c, "multi; rpush {t}b x; renamenx {t}b {t}c; rpush {t}b y; rpop {t}c; exec", "+OK +QUEUED +QUEUED +QUEUED +QUEUED *4 :11 :1 :1 x")
	resptest.Exchange(t, c, resptest.CallArgs+"rename {t}c {t}d; move {t}d 1; select 1; llen {t}d; expiretime {t}d", "+OK :1 +OK :10 :4102444800")
	resptest.Exchange(t, c, "watch {t}d; rename {t}d {t}e; multi; llen {t}d; exec", "+OK +OK +OK +QUEUED *-1")
	fillList(t, c, "plain")
	for command, remedy := range map[string]string{
		"rename {t}e other": "one {tag}", "copy {t}e other": "several commands", "move plain 2": "give the key a {tag}",
	} {
		if reply := c.Do(strings.Fields(command)...); !strings.Contains(reply, remedy) {
			t.Errorf("%s: %s", command, reply)
		}
	}
	if err := m.Data.Check(); err != nil {
		t.Error(err)
	}
}

func TestARenameNeedsToReadAndWriteItsSource(t *testing.T) {
	g := resptest.GuardWithNamespaces()
	m := resptest.NewStore()
	resptest.Exchange(t, resptest.Dial(t, m, nil), "rpush r{t} x; rpush w{t} x", ":1 :1")
	grants := []*pdpb.Grant{{Prefix: []byte("r"), Read: true}, {Prefix: []byte("w"), Write: true}, {Prefix: []byte("to"), Read: true, Write: true}}
	g.Enforce(&pdpb.AccessPolicy{
		Revision: 1, Enabled: true, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
		Users: []*pdpb.User{{Name: access.DefaultUser, Anonymous: true, Grants: grants}},
	})
	c := resptest.Dial(t, m, func(c *resp.Config) { c.Guard = g })
	for _, command := range []string{"rename r{t} to{t}", "rename w{t} to{t}"} {
		resptest.Exchange(t, c, command+"; "+resptest.CallArgs+command+"; exists to{t}", "-NOPERM -NOPERM :0")
	}
}

func TestRenameMovesALargeCollectionWithItsExpiry(t *testing.T) {
	m := resptest.NewStore()
	c := resptest.Dial(t, m, nil)
	resptest.Exchange(t, c, "rpush a "+resptest.Numbered("element", 5000)+"; hset b f 1; expireat a 9999999999; rename a b; copy b c", ":5000 :1 :1 +OK :1")
	resptest.Exchange(t, c, "exists a; llen b; expiretime b; lindex c 4999; expiretime c", ":0 :5000 :9999999999 element4999 :9999999999")
	if err := m.Data.Check(); err != nil {
		t.Error(err)
	}
}
