package e2e

import (
	"strings"
	"time"
)

// changingVerbs are the commands that change keys or access. A standby refuses them all. A read-only cluster
// runs those that have readOnly, in this order.
var changingVerbs = []struct {
	line     string
	readOnly bool
}{
	{"kv put a 1", false},
	{"kv del key/1", false},
	{"kv del-range --prefix key/ --yes", false},
	{"namespace rm shop --yes", false},
	{"namespace create new", true},
	{"namespace set shop --pipelines ordered", true},
	{"quota set --namespace shop --keys 7", true},
	{"quota set --cluster --watches 1000", true},
	{"quota set clerk --requests 9", true},
	{"role add new", true},
	{"role grant till read a/", true},
	{"role revoke till read till/", true},
	{"role remove till", true},
	{"user add new --no-password", true},
	{"user grant clerk readwrite", true},
	{"user revoke clerk readonly", true},
	{"user passwd clerk --generate-password", true},
	{"user set clerk --disabled", true},
	{"token create clerk new", true},
	{"token create admin support --namespace shop", true},
	{"token revoke clerk app", true},
	{"user remove clerk", true},
}

// addTenant creates what changingVerbs refer to.
func (r *region) addTenant() {
	r.run("namespace create shop", "user add clerk --namespace shop --role readonly --no-password", "token create clerk app",
		"role add till", "role grant till read till/")
}

// checkRefusals runs each verb once, so that no repetition hides an effect.
func (r *region) checkRefusals(standby bool) {
	state := func() string { return r.ctl("auth", "export") + r.ctl("token", "ls") + r.digest() }
	before := state()
	var allowed []string
	for _, verb := range changingVerbs {
		if verb.readOnly && !standby {
			allowed = append(allowed, verb.line)
		} else if got := miructl(r.t, "", r.pd.addr, r.words(verb.line)...); got.code != 3 || !strings.Contains(got.err, "read-only") {
			r.t.Errorf("miructl %s: %+v", verb.line, got)
		}
	}
	if after := state(); after != before {
		r.t.Errorf("refused commands have changed %s into %s", before, after)
	}
	r.run(allowed...)
	r.run("token create admin own", "token revoke admin own")
}

// checkReadOnly abandons a switch, and then cancels it.
func (r *region) checkReadOnly() {
	r.run("cluster mode read-only")
	r.checkRefusals(false)
	killAll(r.router, r.pd)
	r.pd.start()
	r.router.start()
	r.expect("cluster health", 6, "the cluster is read-only")
	r.expect("cluster status", 0, "writes are refused")
	if got := r.pd.metric(r.t, "miruvor_pd_read_only", ""); got != 1 {
		r.t.Errorf("the metric of a read-only cluster is %v", got)
	}
	r.expect("cluster mode read-write", 0, "read-write")
	r.run("kv put a 1")
	eventually(r.t, time.Minute, "the Redis client to connect again", func() error { return r.redis.Ping(r.t.Context()).Err() })
	r.expect("cluster health", 0, "healthy")
}

// checkImportInto copies the region's access to a new cluster.
func (r *region) checkImportInto(other *region) {
	want := r.use().save("export", "auth export")
	expectText(r.t, want, `"namespaces"`, `"keys": "7"`)
	other.use().run("auth import "+r.dir+"/export", "auth import "+r.dir+"/export")
	if got := other.save("export", "auth export"); got != want {
		r.t.Errorf("the import of %s gives %s", want, got)
	}
}
