package e2e

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// region is a cluster with TLS and users, whose log is on disk.
type region struct {
	*followedCluster
	standby *process
	// http sends a request as admin, and returns the status and the body.
	http func(method, path string) string

	etcdAddr   string
	encryption *tls.Config
}

func startRegion(t *testing.T, authority tlstest.Authority) *region {
	c, _ := planProtected(t, authority)
	etcdAddr := planner(t).NewAddr()
	c.router.spec.Args = append(c.router.spec.Args, "--etcd-addr="+etcdAddr)
	c.begin()
	password, err := access.ReadSecretFile(c.dir + "/admin")
	if err != nil {
		t.Fatal(err)
	}
	encryption, err := tlsconfig.Files{CA: authority.CA()}.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	r := &region{followedCluster: &followedCluster{console: c, location: " " + c.dir + "/deltas"}, etcdAddr: etcdAddr, encryption: encryption.Clone()}
	r.redis = redis.NewClient(&redis.Options{
		Addr: c.router.redis, Username: "admin", Password: password, TLSConfig: encryption, ReadTimeout: time.Minute, MaxRetries: -1,
	})
	t.Cleanup(func() { r.redis.Close() })
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: encryption.Clone()}}
	t.Cleanup(web.CloseIdleConnections)
	r.http = func(method, path string) string {
		request, _ := http.NewRequestWithContext(t.Context(), method, "https://"+c.router.http+path, nil)
		request.SetBasicAuth("admin", password)
		response, err := web.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		return response.Status + " " + string(body)
	}
	return r
}

// use gives miructl the profile of the region's admin.
func (r *region) use() *region {
	r.t.Setenv("MIRUVOR_PROFILE", r.dir+"/profile")
	return r
}

var unitSetting = regexp.MustCompile(`(?m)^(?:Environment|ExecStart)=(.*)`)

// startUnit runs the command of the systemd unit for backup or standby, set up as the manual says.
func (r *region) startUnit(verb, settings string) *process {
	profile := strings.Join(readLines(r.t, r.dir+"/profile"), "\n") + "\nendpoints: [" + r.router.addr + "]\n"
	if err := os.WriteFile(r.dir+"/"+verb+"-profile.yaml", []byte(profile), 0o600); err != nil {
		r.t.Fatal(err)
	}
	installed := strings.NewReplacer("/usr/local/bin/miructl", built(r.t, "miructl"), "/etc/miruvor", r.dir, "$MIRUVOR_"+strings.ToUpper(verb), settings)
	p := &process{t: r.t, spec: proc.Spec{Name: verb, Path: "/usr/bin/env", Log: r.dir + "/" + verb + ".log"}}
	for _, line := range unitSetting.FindAllStringSubmatch(deployed(r.t, "systemd/miruvor-"+verb+".service"), -1) {
		p.spec.Args = append(p.spec.Args, strings.Fields(installed.Replace(line[1]))...)
	}
	p.start()
	return p
}

// source is how a standby names the region's continuous backup.
func (r *region) source() string { return r.location + " --identity " + r.dir + "/key" }

func (r *region) startBackup() {
	recipient := strings.TrimSpace(r.ctl(r.words("backup keygen @key")...))
	r.follower = r.startUnit("backup", "--users --every 300ms --recipient "+recipient+r.location)
	r.use().awaitDelta()
}

// protect starts the region's continuous backup, and makes another its standby.
func (r *region) protect(standby *region) {
	r.startBackup()
	standby.use().expect("standby follow"+r.location, 1, "--identity")
	standby.standby = standby.startUnit("standby", r.source())
	standby.expect("cluster health", 0, "s behind")
}

func (r *region) version(key string) uint64 {
	var got struct{ Version uint64 }
	if err := json.Unmarshal([]byte(r.use().ctl("kv", "get", "-o", "json", key)), &got); err != nil {
		r.t.Fatal(err)
	}
	return got.Version
}

// The test follows the runbooks: the first region is lost, and the second hands over to a third. Then the
// first returns, passes a gap, and takes over again. A tenant's etcd goes along, and jumps at each step.
func TestEndToEndAStandbyTakesOver(t *testing.T) {
	skipIfShort(t)
	authority := tlstest.NewAuthority(t)
	third, second, first := startRegion(t, authority), startRegion(t, authority), startRegion(t, authority)
	first.write(0, 3000)
	first.addTenant()
	first.run("namespace create old")
	first.save("bob", "user add bob --role readonly --generate-password")
	tenant := first.addEtcd()
	tenant.write(first, "in the base")
	first.protect(second)
	second.checkStandby(first)
	second.use().expect("cluster durability fast --yes", 3, "a standby cannot have the fast mode")
	tenant.expectStandby(second)
	tenant.undoMistake(first)

	second.standby.kill()
	first.write(3000, 3300)
	first.use().run("user remove bob", "namespace rm old --yes")
	second.use().standby.start()
	second.expect("kv get key/299 --user bob --password-file "+first.dir+"/bob", 3, "UNAUTHENTICATED")
	second.run("shard split 1 --wait --yes")
	second.stores[0].kill()
	first.write(3300, 3600)
	second.stores[0].start()
	image := tenant.write(first, "in a delta")
	want, fencing := first.digest(), first.version("key/359")
	first.awaitDelta()
	first.follower.kill()
	image.revision = tenant.write(first, "never copied").revision
	first.use().run("kv put never-copied 1", "namespace create stray")
	killAll(first.all()...)

	second.use().expect("standby promote"+first.source(), 0, "promoted")
	if got := second.digest(); got != want {
		t.Errorf("the promoted cluster has %s, want %s", got, want)
	}
	tenant.expectJump(second, image)
	if copied := second.version("key/359"); copied < fencing {
		t.Errorf("version %d has become %d", fencing, copied)
	}
	eventually(t, time.Minute, "the follower to end so that systemd does not start it again", func() error {
		if how, _ := second.standby.child.Ended(); how != "exit status 0" {
			return fmt.Errorf("%q; its log: %s", how, proc.Tail(second.standby.spec.Log, 8))
		}
		return nil
	})
	if got := second.ctl("namespace", "ls") + second.ctl("cluster", "status"); strings.Contains(got, "old") || strings.Contains(got, "standby") {
		t.Errorf("the promoted cluster shows %s", got)
	}
	second.checkReadOnly()
	second.checkImportInto(third)
	third.run("namespace rm k8s --yes") // The import has created an etcd, whose head a standby must not have.

	second.protect(third)
	image = tenant.write(second, "in the second region")
	second.switchUnderWrites(third)
	tenant.expectJump(third, image)

	second.follower.kill()
	killAll(second.all()...)
	first.use().startAll()
	third.startBackup()
	first.failBack(third)
	first.passGap(third)
	tenant.expectStandby(first)
	image = tenant.write(third, "in the third region")
	third.switchUnderWrites(first)
	tenant.expectJump(first, image)
}

// failBack makes a former primary the standby of the present one.
func (r *region) failBack(primary *region) {
	r.use().expect("kv get never-copied", 0, "1")
	eventually(r.t, time.Minute, "the Redis client to connect again", func() error { return r.redis.Ping(r.t.Context()).Err() })
	r.expect("standby reload --yes"+primary.source(), 6, "accepts writes")
	r.run("backup forget"+r.location, "cluster mode read-only")
	r.expect("standby reload"+primary.source(), 2, "not confirmed")
	r.expect("standby reload --yes"+r.source(), 6, "its own backup")
	r.run("standby reload --yes" + primary.source())
	r.standby = r.startUnit("standby", primary.source())
	r.expect("cluster health", 0, "s behind")
	if got := r.ctl("namespace", "ls"); strings.Contains(got, "stray") {
		r.t.Errorf("after the reload the cluster has %s", got)
	}
}

// passGap removes all files of the backup while the standby is behind.
func (r *region) passGap(primary *region) {
	killAll(r.standby, primary.follower)
	if err := primary.redis.Del(r.t.Context(), "n1", "n2", "n3", "n4", "n5", "n6").Err(); err != nil {
		r.t.Fatal(err)
	}
	if err := os.RemoveAll(strings.TrimSpace(primary.location)); err != nil {
		r.t.Fatal(err)
	}
	primary.use().run("shard split 1 --wait --yes", "kv put after-gap 1")
	primary.follower.start()
	r.standby.start()
	r.use().expect("kv get after-gap", 0, "1")
	r.expect("cluster health", 0, "s behind")
}

func (r *region) checkStandby(primary *region) {
	r.expect("kv get key/299 --user bob --password-file "+primary.dir+"/bob", 0, "2990")
	r.expect("kv put a 1", 3, "read-only standby")
	r.expect("cluster mode", 0, "standby of cluster")
	r.expect("cluster mode read-write", 6, "standby promote")
	r.expect("namespace ls", 0, "shop")
	r.checkRefusals(true)
	expectText(r.t, r.http(http.MethodPut, "/v1/kv/a"), "403", "READ_ONLY")
	if got := r.pd.metric(r.t, "miruvor_pd_standby_lag_seconds", ""); got <= 0 {
		r.t.Errorf("the metric has a lag of %v", got)
	}
	if err := r.redis.LPop(r.t.Context(), "queue").Err(); !redis.IsReadOnlyError(err) {
		r.t.Errorf("LPOP on the standby: %v", err)
	}
}

// switchUnderWrites counts in transactions over shards until the region refuses that.
func (r *region) switchUnderWrites(standby *region) {
	ctx, counters := r.t.Context(), []string{"n1", "n2", "n3", "n4", "n5", "n6"}
	var writing sync.WaitGroup
	acknowledged := 0
	writing.Go(func() {
		for ; ; acknowledged++ {
			_, err := r.redis.TxPipelined(ctx, func(p redis.Pipeliner) error {
				for _, key := range counters {
					p.Incr(ctx, key)
				}
				return nil
			})
			if err != nil {
				if !strings.Contains(err.Error(), "read-only") {
					r.t.Errorf("a transaction during the switch: %v", err)
				}
				return
			}
		}
	})
	standby.use().expect("kv get n1", 0, "")
	var last struct{ Delta int }
	if err := json.Unmarshal([]byte(r.use().ctl(r.words("cluster mode read-only -o json --backup"+r.location)...)), &last); err != nil {
		r.t.Fatal(err)
	}
	standby.use().run(fmt.Sprint("standby promote --delta ", last.Delta, r.source()))
	writing.Wait()
	for _, key := range counters {
		if got, err := standby.redis.Get(ctx, key).Int(); got != acknowledged {
			r.t.Errorf("%s is %d after %d acknowledged increments: %v", key, got, acknowledged, err)
		}
	}
	if got, want := standby.digest(), r.digest(); got != want {
		r.t.Errorf("after the switch the cluster has %s, want %s", got, want)
	}
	standby.run("kv put n1 0")
	if before, after := r.version("n1"), standby.version("n1"); after <= before {
		r.t.Errorf("version %d was followed by %d", before, after)
	}
}
