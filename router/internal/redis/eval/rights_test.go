package eval_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// The fake store checks no rights, like the path on which scripts commit.
func TestScriptsAndTransactionsNeedTheRightsForEachKey(t *testing.T) {
	m, g := resptest.NewStore(), guard.Open()
	grant := func(revision uint64, write bool) {
		g.Enforce(&pdpb.AccessPolicy{Revision: revision, Enabled: true, Users: []*pdpb.User{{
			Name: access.DefaultUser, Anonymous: true,
			Grants: []*pdpb.Grant{{Prefix: []byte("{t}own"), Read: true, Write: write}, {Prefix: []byte("{t}public"), Read: true}},
		}}})
	}
	grant(1, true)
	m.Data.Put("{t}public", "5")
	m.Data.Put("{t}secret", "6")
	c := resptest.Dial(t, m, func(c *resp.Config) { c.Guard = g })
	const call = "eval return(redis.call(unpack(ARGV))) 1 {t}own "
	resptest.Exchange(t, c, call+"incr {t}own; "+call+"get {t}public", ":1 5")
	for _, denied := range []string{
		"get {t}secret", "exists {t}secret", "incr {t}public", "mset {t}own 9 {t}public 9", "msetnx {t}own2 9 {t}new 9",
		"delex {t}public ifne 1", "slowlog get", "copy {t}secret {t}own2", "rename {t}public {t}own2", "rename {t}own {t}public",
	} {
		resptest.Exchange(t, c, denied, "-NOPERM")
		resptest.Exchange(t, c, call+denied, "-NOPERM")
		resptest.Exchange(t, c, "multi; "+call+denied+"; exec", "+OK +QUEUED *1 -NOPERM")
		resptest.Exchange(t, c, "multi; incr {t}own; "+denied+"; exec", "+OK +QUEUED -NOPERM -EXECABORT")
	}
	resptest.Exchange(t, c, "script flush; script kill; eval return(redis.acl_check_cmd('get','{t}secret')) 0", "-NOPERM -NOPERM $-1")
	resptest.Exchange(t, c, "multi; incr {t}own; eval return(1) 0", "+OK +QUEUED +QUEUED")
	grant(2, false)
	resptest.Exchange(t, c, "exec; mget {t}own {t}own2 {t}public", "-EXECABORT *3 1 $-1 5")
}

// Scripts on different tags run concurrently, so the race detector fails this test if their checks write to the connection.
func TestTheScriptsOfAPipelineCheckPermissionsConcurrently(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(16)) // With few cores, the scheduler runs one script at a time.
	c := resptest.Dial(t, resptest.NewStore(), func(*resp.Config) {})
	var scripts, replies []string
	for tag := range 32 {
		scripts = append(scripts, fmt.Sprintf("eval return(redis.acl_check_cmd('set',KEYS[1],1)) 1 {%d}", tag))
		replies = append(replies, ":1")
	}
	for range 100 {
		resptest.Exchange(t, c, strings.Join(scripts, "; "), strings.Join(replies, " "))
	}
}

func TestAScriptDoesNotWaitForThoseOfAnotherUser(t *testing.T) {
	secret, _ := access.HashPassword("secret", 1)
	policy, g := &pdpb.AccessPolicy{Enabled: true}, guard.Open()
	for _, name := range []string{"ann", "bob"} {
		policy.Users = append(policy.Users, &pdpb.User{Name: name, Passwords: []*pdpb.Secret{secret}, Roles: []string{access.RoleReadWrite}})
	}
	g.Enforce(policy)
	blocked, release := context.WithCancel(t.Context())
	defer release()
	s, addr := resptest.Serve(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if string(r.GetGet().GetKey()) == "shop/{42}" {
			<-blocked.Done()
		}
		return nil
	}), func(c *resp.Config) { c.Guard = g })
	redistest.Dial(t, addr).Send(resptest.Commands("auth ann secret; eval " + resptest.Increment + " 1 shop/{42}"))
	waittest.Until(t, "ann's script is queued", func() bool { return resptest.Metric(s, "pending_scripts") == 1 })
	resptest.Exchange(t, redistest.Dial(t, addr), "auth bob secret; eval "+resptest.Increment+" 1 bank/{42}", "+OK :1")
}

// C25. The calls name their keys in an argument, and one of those keys is not the user's.
func TestAPredictionReadsOnlyKeysThatTheUserMayRead(t *testing.T) {
	const calls, forbidden = 20, 10
	m, g := resptest.NewStore(), guard.Open()
	g.Enforce(&pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{{
		Name: access.DefaultUser, Anonymous: true, Grants: []*pdpb.Grant{{Prefix: []byte("job:own"), Read: true, Write: true}},
	}}})
	var secretReads atomic.Int32
	s, addr := resptest.Serve(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
		if string(r.GetGet().GetKey()) == "job:secret" {
			secretReads.Add(1)
		}
		return nil
	}), func(c *resp.Config) { c.Guard = g })
	var pipeline, want []string
	for n := range calls {
		id, reply := fmt.Sprint("own", n), fmt.Sprint(n)
		if n == forbidden {
			id, reply = "secret", "-NOPERM"
		}
		m.Data.Put("job:"+id, fmt.Sprint(n))
		pipeline = append(pipeline, "eval return(redis.call('get','job:'..ARGV[1])) 2 job:own-a job:own-b "+id)
		want = append(want, reply)
	}
	c := redistest.Dial(t, addr)
	waittest.Until(t, "calls share a round", func() bool {
		resptest.Exchange(t, c, strings.Join(pipeline, "; "), strings.Join(want, " "))
		return resptest.Metric(s, "script_predictions_total") > 0
	})
	if n := secretReads.Load(); n > 0 {
		t.Errorf("the forbidden key was read %d times", n)
	}
}
