package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// guardedCluster has TLS, users and two routers.
type guardedCluster struct {
	console
	routers []*process
	ids     map[string]identity
	admin   *connections // to the first router
}

func TestEndToEndRightsHoldOnEveryListener(t *testing.T) {
	c := startGuarded(t)
	c.checkTableOfRights()
	c.checkChannels()
	c.checkKeyspaceCommands()
	c.checkRedisLogins()
	c.checkChangesOnOpenConnections()
	c.checkQuotas()
	c.checkWithoutDriver()
	c.checkNoSecrets()
}

func startGuarded(t *testing.T) *guardedCluster {
	c, ca := &guardedCluster{console: console{planCluster(t, 1, 4), t.TempDir()}}, tlstest.NewAuthority(t)
	second, node := newRouter(t, c.dir+"/router", c.pd.addr), ca.Node(t)
	c.routers = []*process{c.router, second}
	for _, p := range append(c.all(), second) {
		p.spec.Args = append(p.spec.Args, "--tls-ca="+node.CA, "--tls-cert="+node.Cert, "--tls-key="+node.Key, "--tls-require-role", "--tls-client-auth=optional")
	}
	for _, r := range c.routers {
		r.spec.Args = append(r.spec.Args, "--audit-log="+r.spec.Log+".audit", "--log-level=debug", "--slow-request=1ns")
	}
	c.pd.spec.Args = append(c.pd.spec.Args, c.words("--admin-password-file=@admin")...)
	os.WriteFile(c.dir+"/admin", []byte("hush-admin"), 0o600)
	os.WriteFile(c.dir+"/profile", fmt.Appendf(nil, "tls_ca: %s\npassword_file: %s/admin\n", node.CA, c.dir), 0o600)
	t.Setenv("MIRUVOR_PROFILE", c.dir+"/profile")
	c.begin()

	for user, rights := range map[string]string{"reader": "read", "writer": "write", "clerk": "read,write", "owner": "admin"} {
		c.run("role add "+user, "role grant "+user+" "+rights+" shop/", "user add "+user+" --no-password --role "+user)
		c.run("role grant " + user + " " + strings.Replace(rights, "admin", "read,write", 1) + " shop/ --channel")
	}
	plain := ca.Anonymous()
	c.ids = map[string]identity{
		"admin":          {user: "admin", password: "hush-admin", files: plain},
		"clerk":          {user: "clerk", password: c.save("secret", "user passwd clerk --generate-password"), files: plain},
		"reader":         {token: c.save("secret", "token create reader ci"), files: plain},
		"writer":         {token: c.save("secret", "token create writer ci"), files: ca.Client(t, "admin")}, // the token wins
		"owner":          {files: ca.Client(t, "owner")},
		"anonymous":      {files: plain},
		"stranger":       {files: ca.Client(t, "stranger")},
		"node":           {files: node},
		"wrong password": {user: "clerk", password: "hush-wrong", files: ca.Client(t, "clerk")},
	}
	second.start()
	eventually(t, time.Minute, "the second router", second.ready)
	c.awaitSamePolicy()
	c.admin = c.as("admin", 0)
	return c
}

func (c *guardedCluster) as(name string, router int) *connections {
	return c.ids[name].connect(c.t, c.routers[router])
}

func (c *guardedCluster) awaitSamePolicy() {
	eventually(c.t, time.Minute, "one policy on both routers", func() error {
		const name = "miruvor_router_access_revision"
		if a, b := c.routers[0].metric(c.t, name, ""), c.routers[1].metric(c.t, name, ""); a != b {
			return fmt.Errorf("revisions %v and %v", a, b)
		}
		return nil
	})
}

func (c *guardedCluster) checkTableOfRights() {
	// A client that is not listed is unauthenticated.
	rights := map[string]map[string]string{
		"admin": {"shop/1": "rwa", "shopping": "rwa"},
		"owner": {"shop/1": "rwa"}, "clerk": {"shop/1": "rw"}, "reader": {"shop/1": "r"}, "writer": {"shop/1": "w"},
	}
	rows := map[string]int{}
	for name := range c.ids {
		for n, router := range c.routers {
			for _, call := range c.as(name, n).calls() {
				for _, key := range []string{"shop/1", "shopping"} {
					want := "denied"
					if rights[name] == nil {
						want = "unauthenticated"
					} else if strings.Contains(rights[name][key], call.needs) {
						want = "allowed"
					}
					c.checkRow(router, name, call, key, want)
					rows[want]++
				}
			}
		}
	}
	c.t.Log("rows:", rows)
}

func (c *guardedCluster) checkRow(router *process, name string, call guardedCall, key, want string) {
	row := fmt.Sprintf("(%s, %s, %s, %s)", name, call.listener, call.command, key)
	records := func() string {
		got, err := c.admin.unary.BatchGet(c.t.Context(), &kvpb.BatchGetRequest{Keys: [][]byte{[]byte(firstKey), []byte(key)}})
		if err != nil {
			c.t.Fatal(err)
		}
		return got.String()
	}
	c.admin.converse("MSET "+firstKey+" 1 "+key+" 1", "OK")
	before, audit := records(), router.spec.Log+".audit"
	logged, _ := os.Stat(audit)
	if got := verdictOf(call.run(key)); got != want {
		c.t.Fatalf("%s: %s, want %s", row, got, want)
	}
	if want == "allowed" {
		return
	}
	if after := records(); after != before {
		c.t.Fatalf("safety violation: %s was refused, and changed %s to %s", row, before, after)
	}
	all, _ := os.ReadFile(audit)
	has := func(field, value string) bool {
		return strings.Contains(string(all[logged.Size():]), fmt.Sprintf("%q:%q", field, value))
	}
	if !has("outcome", "refused") || !has("listener", call.listener) || (want == "denied" && !has("user", name)) {
		c.t.Fatalf("%s left this in the audit log: %s", row, all[logged.Size():])
	}
}

func (c *guardedCluster) checkKeyspaceCommands() {
	c.admin.converse("FLUSHALL", "OK", "MSET a 1 b 1 shop/1 1 shop/2 1 shopping 1 z 1", "OK", "DBSIZE", "6",
		"ACL SETUSER two on >hush-two ~a ~z* +@read", "OK")
	cursor := fmt.Sprint(c.admin.command("SCAN 0 COUNT 1").Val().([]any)[0])
	owner := c.as("owner", 0)
	owner.converse("KEYS *", "[shop/1 shop/2]", "KEYS z*", "[]", "SCAN "+cursor, "[0 [shop/1 shop/2]]", "DBSIZE", "2", "RANDOMKEY", "shop/",
		"FLUSHALL", "NOPERM", "CLIENT LIST", "NOPERM", "SCRIPT FLUSH", "NOPERM", "ACL LIST", "NOPERM", "ACL SETUSER owner reset", "NOPERM",
		"SLOWLOG GET", "NOPERM", "EVAL return(1) 1 z", "NOPERM", "AUTH two hush-two", "OK", "SCAN 0", "[0 [a z]]", "DBSIZE", "2")
	c.as("writer", 1).converse("KEYS *", "NOPERM", "SCAN 0", "NOPERM", "DBSIZE", "NOPERM", "RANDOMKEY", "NOPERM")

	scan, _ := c.admin.unary.Scan(c.t.Context(), &kvpb.ScanRequest{Limit: 1})
	page, err := scan.Recv()
	if err != nil {
		c.t.Fatal(err)
	}
	if got := verdictOf(firstMessage(owner.unary.Scan(c.t.Context(), &kvpb.ScanRequest{PageToken: page.NextPageToken}))); got != "denied" {
		c.t.Errorf("a scan with the administrator's page token: %s", got)
	}
}

func (c *guardedCluster) checkRedisLogins() {
	anonymous := c.as("anonymous", 0)
	anonymous.converse("PING", "NOAUTH", "HELLO 2", "NOAUTH", "SET a "+strings.Repeat("x", 1<<16), "NOAUTH",
		"AUTH "+c.ids["reader"].token, "OK", "AUTH hush-swapped clerk", "WRONGPASS", "ACL WHOAMI", "reader",
		"RESET", "RESET", "GET shop/1", "NOAUTH")
	c.admin.converse("ACL SETUSER default on nopass ~a +@read", "OK")
	anonymous.converse("GET a", "1", "GET b", "NOPERM")
	c.admin.converse("ACL DELUSER default two absent", "2", "ACL DELUSER admin", "ERR", "ACL USERS", "[admin clerk owner reader writer]",
		"ACL LIST", "[user admin on ~* &* +@all user clerk on ~shop/* resetchannels",
		"ACL GETUSER reader", "map[channels: commands:+@all -@admin flags:[on] keys:%R~shop/*")
	anonymous.converse("GET a", "NOAUTH")
}

func (c *guardedCluster) checkChangesOnOpenConnections() {
	for _, change := range []struct{ user, line, want, undo string }{
		{"clerk", "role revoke clerk write shop/", "denied", "role grant clerk write shop/"},
		{"owner", "user set owner --disabled", "unauthenticated", "user set owner --disabled=false"},
		{"writer", "token revoke writer ci", "unauthenticated", ""},
	} {
		open := []*connections{c.as(change.user, 0), c.as(change.user, 1)}
		await := func(want string) {
			for _, to := range open {
				to.await("shop/1", want)
			}
		}
		await("allowed")
		c.run(change.line)
		began := time.Now()
		await(change.want)
		c.t.Logf("%s: refused on all listeners of both routers after %v", change.line, time.Since(began))
		if change.undo != "" {
			c.run(change.undo)
			await("allowed")
		}
	}
}

func (c *guardedCluster) checkQuotas() {
	clerk := c.as("clerk", 1)
	c.run("quota set clerk --keys 2")
	clerk.await("shop/1", "full")
	c.admin.await("a", "allowed")
	clerk.converse("SET shop/3 1", "OOM", "SET shop/1 1 XX", "OK", "DEL shop/2 shop/3", "1")
	clerk.await("shop/1", "allowed")

	c.run("quota set clerk --keys 0 --requests 1")
	clerk.await("shop/1", "throttled")
	c.run("quota set clerk --requests 0", "quota set --cluster --bytes 1")
	c.admin.await("a", "throttled")
	c.run("quota set --cluster --bytes 0")
	c.admin.await("a", "allowed")
	clerk.await("shop/1", "allowed")
}

// checkWithoutDriver: a running router keeps its users, and one that starts serves no client.
func (c *guardedCluster) checkWithoutDriver() {
	killAll(c.pd, c.routers[1])
	c.routers[1].start()
	eventually(c.t, time.Minute, "the policy to age", func() error {
		if age := c.router.metric(c.t, "miruvor_router_access_age_seconds", ""); age < 1.5 {
			return fmt.Errorf("%v s", age)
		}
		return nil
	})
	clerk := c.as("clerk", 0)
	clerk.await("shop/1", "allowed")
	clerk.await("shopping", "denied")
	c.as("anonymous", 0).await("shop/1", "unauthenticated")

	early := c.as("anonymous", 1)
	early.converse("AUTH default any", "OK", "GET a", "LOADING", "ACL LIST", "LOADING")
	if got := verdictOf(early.request("GET /v1/kv/a")); !strings.Contains(got, "NOT_READY") {
		c.t.Errorf("a router without a policy answers: %s", got)
	}
}

func (c *guardedCluster) checkNoSecrets() {
	for _, r := range c.routers {
		log, _ := os.ReadFile(r.spec.Log)
		audit, _ := os.ReadFile(r.spec.Log + ".audit")
		metrics, _ := get("http://" + r.metrics + "/metrics")
		for _, secret := range []string{"hush-", "mvt_", "Basic ", c.ids["clerk"].password} {
			if strings.Contains(string(log)+string(audit)+metrics.body, secret) {
				c.t.Errorf("a router's logs or metrics contain %q", secret)
			}
		}
	}
}
