package playground

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// banner prints the addresses and example commands. The example output assumes that the sample
// keys are unchanged.
func (p *Playground) banner(took time.Duration) {
	ctl := p.ctl()
	data := "kept between runs"
	switch {
	case p.config.Ephemeral:
		data = "removed at the end"
	case p.reused:
		data = "from an earlier run, kept"
	}
	p.say("Ready after %.1f s.\n", took.Seconds())
	p.say("  console            http://%s/console/", p.plan.router.http())
	p.say("  gRPC               %s", p.plan.router.addr)
	p.say("  Redis protocol     %s", p.plan.router.redis())
	p.say("  HTTP               http://%s/v1/kv/{key} (see /v1/openapi.json)", p.plan.router.http())
	p.say("  Redis Sentinel     %s (master mymaster)", p.plan.router.sentinel())
	p.say("  etcd v3 API        %s (the first call creates the namespace etcd)", p.plan.router.etcd())
	p.say("  placement driver   %s", p.plan.pd.addr)
	for i, s := range p.ready.Stores {
		p.say("  store %-12d %s (pid %d)", s.ID, s.Addr, s.PID)
		if r := p.plan.stores[i].router; r != nil {
			p.say("    its router       gRPC %s, Redis %s, HTTP %s", r.addr, r.redis(), r.http())
		}
	}
	p.say("  metrics            http://%s/metrics (router), likewise %s", p.plan.router.metrics(), p.otherMetrics())
	p.say("  data               %s (%s)", p.plan.dir, data)
	p.say("  Raft logs          %s", filepath.Dir(p.plan.stores[0].raftLogDir))
	p.say("  logs               %s\n", p.plan.logDir())
	if p.config.Listen.IsUnspecified() {
		p.say("Other machines reach the ports for gRPC, Redis, Sentinel, HTTP and etcd too, without encryption.")
	}
	if p.config.AdminPassword != "" {
		p.say("Log in as admin: add --user admin to miructl and curl, and --askpass to redis-cli.")
	}
	if p.hasDemo {
		p.say("Connect an application to redis://%s:TOKEN@%s, with the token in %s", demoName, p.plan.router.redis(), shellPath(p.plan.demoTokenFile()))
	}
	p.say("Try, in another terminal:\n")
	p.say("  %s kv get hello\n      world", ctl)
	p.say("  %s kv scan --prefix fruit/", ctl)
	for _, first := range firstKeys {
		if strings.HasPrefix(first.key, "fruit/") {
			p.say("      %s\t%s", first.key, first.value)
		}
	}
	p.say("  redis-cli %s get hello\n      \"world\"", p.redisFlags())
	if p.hasDemo {
		p.say("  REDISCLI_AUTH=$(cat %s) redis-cli %s set hello there", shellPath(p.plan.demoTokenFile()), p.redisFlags())
		p.say("      OK, in the namespace %s, which has its own keys", demoName)
	}
	p.say("  curl http://%s/v1/kv/hello\n      world", p.plan.router.http())
	p.say("  etcdctl %s put greeting hello\n      OK", p.etcdFlags())
	p.say("  %s cluster status", ctl)
	p.say("      %d of %s up, every shard with a leader, nothing needs your attention\n", len(p.plan.stores), plural.Of(len(p.plan.stores), "store"))
	if len(p.plan.stores) >= 3 {
		victim := p.ready.Stores[0]
		// If the routers run in the stores' processes, suggest killing the second store. Killing the first would also
		// kill the router that the example commands use.
		if p.plan.combined() {
			victim = p.ready.Stores[1]
		}
		p.say("Kill a store (kill -9 %d) and try again: two of three are enough.", victim.PID)
	}
	p.say("Ctrl-C stops everything.")
}

// ctl returns the shell command that runs miructl from the working directory. The command includes --endpoints unless
// the router has the default address.
func (p *Playground) ctl() string {
	path := filepath.Join(p.config.BinDir, "miructl")
	if found, _ := exec.LookPath("miructl"); found == path {
		path = "miructl"
	} else if dir, err := os.Getwd(); err == nil {
		if rel, err := filepath.Rel(dir, path); err == nil && !strings.HasPrefix(rel, "..") {
			path = rel
			if rel == "miructl" {
				path = "./miructl"
			}
		}
	}
	if p.plan.router.addr == fmt.Sprintf("127.0.0.1:%d", defaultPortBase) {
		return path
	}
	return path + " --endpoints " + p.plan.router.addr
}

// shellPath formats a path for use in a shell command. A path inside the working directory becomes relative. The
// result is quoted if necessary.
func shellPath(path string) string {
	if dir, err := os.Getwd(); err == nil {
		path = strings.TrimPrefix(path, dir+string(filepath.Separator))
	}
	return proc.Quote(path)
}

func (p *Playground) redisFlags() string {
	if host, _, _ := net.SplitHostPort(p.plan.router.redis()); host != loopback {
		return "-h " + host + " -p " + port(p.plan.router.redis())
	}
	return "-p " + port(p.plan.router.redis())
}

// etcdFlags makes etcdctl ask for the password, if there is one.
func (p *Playground) etcdFlags() string {
	if p.config.AdminPassword != "" {
		return "--endpoints " + p.plan.router.etcd() + " --user " + access.FirstAdministrator
	}
	return "--endpoints " + p.plan.router.etcd()
}

func port(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }

func (p *Playground) otherMetrics() string {
	pages := []string{p.plan.pd.metrics()}
	for _, s := range p.plan.stores {
		pages = append(pages, s.metrics())
	}
	return strings.Join(pages, ", ")
}
