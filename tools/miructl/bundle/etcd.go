package bundle

import (
	"cmp"
	"fmt"
	"net"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/tools/miructl/yamledit"
)

const (
	// DefaultEtcd is the default of the router's --etcd-namespace.
	DefaultEtcd = "etcd"

	etcdPort         = "2379"
	etcdAddrKey      = "etcd-addr"
	etcdNamespaceKey = "etcd-namespace"
)

// EtcdOptions open or close the routers' port for etcd's API. The zero value leaves a plan as it is.
type EtcdOptions struct {
	Open, Close bool
	// Namespace is the port's default namespace, and implies Open.
	Namespace string
}

func (o EtcdOptions) validate() error {
	switch {
	case o.Namespace == "":
		return nil
	case o.Close:
		return badInput("--etcd-namespace opens the port that --etcd=false closes: give one of them")
	}
	if err := keyspace.CheckName(o.Namespace); err != nil {
		return badInput("--etcd-namespace: %w", err)
	}
	return nil
}

func (o EtcdOptions) applyTo(p *Plan) {
	switch {
	case o.Close:
		p.Etcd = ""
	case o.Open, o.Namespace != "":
		p.Etcd = cmp.Or(o.Namespace, p.Etcd, DefaultEtcd)
	}
}

// withEtcd returns the memory with which a router that serves etcd's API has the budget for Redis commands that it has
// with the given memory and without that API.
func withEtcd(size memory.Size) memory.Size {
	redisBudget := func(r memory.Router, size memory.Size) memory.Size {
		r.Divide(size)
		return r.Redis
	}
	for want := redisBudget(memory.Router{}, size); redisBudget(memory.Router{Etcd: true}, size) < want; {
		size += 16 * memory.MiB
	}
	return size
}

// updateEtcd carries a change of Plan.Etcd into an existing miruvor.yaml. It keeps a port that an administrator has
// chosen. It refuses to replace an administrator's namespace, whose clients would then see another etcd.
func (in *installation) updateEtcd(config *yamledit.File) error {
	from, to, router := in.record.Etcd, in.bundle.Plan.Etcd, config.Section("router")
	if from == to {
		return nil
	}
	open := cmp.Or(router.Text(etcdAddrKey), "off") != "off"
	if served := cmp.Or(router.Text(etcdNamespaceKey), DefaultEtcd); open && served != from && served != to {
		return fmt.Errorf("%s was edited to serve the etcd %s: run miructl cluster init with --etcd-namespace %[2]s, or remove %s from the file",
			configFile, served, etcdAddrKey)
	}
	in.result.EtcdChanged = true
	in.moveEtcdMemory(config, from != "", to != "")
	if to == "" {
		router.Delete(etcdAddrKey)
		router.Delete(etcdNamespaceKey)
		return nil
	}
	if !open {
		router.Set(etcdAddrKey, net.JoinHostPort(cmp.Or(hostOf(router.Text("addr")), in.listenAddress()), etcdPort))
	}
	router.Set(etcdNamespaceKey, to)
	return nil
}

// moveEtcdMemory moves memory between store and router, unless an administrator has edited their sizes. Until the store
// restarts, the router's part comes from the memory that is reserved for the operating system.
func (in *installation) moveEtcdMemory(config *yamledit.File, had, has bool) {
	store, router, hasDriver := config.Section("kvnode"), config.Section("router"), len(config.Section("pd").Keys()) > 0
	before, beforeErr := divide(in.Memory, hasDriver, had)
	after, afterErr := divide(in.Memory, hasDriver, has)
	unedited := store.Text("memory") == fmt.Sprint(before.storeProcess(in.mode)) && router.Text("memory") == fmt.Sprint(before.Router)
	if beforeErr == nil && afterErr == nil && unedited {
		store.Set("memory", fmt.Sprint(after.storeProcess(in.mode)))
		router.Set("memory", fmt.Sprint(after.Router))
	}
}

// overrules reports whether the plan decides a setting in place of a new router's peers. They may not have restarted since
// the plan has changed.
func (p *Plan) overrules(name, value string) bool {
	return p.Etcd != "" && (name == etcdNamespaceKey || (name == etcdAddrKey && value == "off"))
}
