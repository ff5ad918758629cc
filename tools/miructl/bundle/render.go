package bundle

import (
	"fmt"
	"net"
	"strings"

	"github.com/miruvor/miruvor/internal/process/memory"
)

// minMemory is the least memory that a machine must have for each of its daemons to get a sufficient share.
const minMemory = 1280 * memory.MiB

// Shares is the memory of each daemon of a machine. The field Driver is zero if the machine has no placement driver.
type Shares struct {
	Driver memory.Size `json:"pd_bytes"`
	Store  memory.Size `json:"store_bytes"`
	Router memory.Size `json:"router_bytes"`
}

// divide decides how much of a machine's memory each daemon gets. A fifth is left for the system and the backup. The
// placement driver and the router get capped amounts, and the store gets the rest. A router that serves etcd's API
// gets more, so that its Redis clients lose nothing.
func divide(total memory.Size, hasDriver, hasEtcd bool) (Shares, error) {
	if total < minMemory {
		return Shares{}, fmt.Errorf("this machine has %v of memory, and the daemons need %v: use a machine with 4 GiB or more", total, memory.Size(minMemory))
	}
	part := func(divisor memory.Size) memory.Size { return total / divisor / memory.MiB * memory.MiB }
	s := Shares{Router: min(part(5), 2048*memory.MiB)}
	if hasEtcd {
		s.Router = withEtcd(s.Router)
	}
	if hasDriver {
		s.Driver = min(part(10), 512*memory.MiB)
	}
	s.Store = 4*part(5) - s.Router - s.Driver
	return s, nil
}

// storeProcess returns the store's value for --memory. If the router runs in the store's process (Combined), the
// value includes the router's memory.
func (s Shares) storeProcess(mode Mode) memory.Size {
	if mode == Combined {
		return s.Store + s.Router
	}
	return s.Store
}

const configTitle = "# Configuration of the machine "

// config returns miruvor.yaml. The daemons listen on the given IP address.
func (b *Bundle) config(listen string, shares Shares, mode Mode) string {
	var text strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&text, format+"\n", args...) }
	addr := func(port string) {
		line("  addr: %q", net.JoinHostPort(listen, port))
		if listen != b.Host {
			line("  advertise-addr: %q", net.JoinHostPort(b.Host, port))
		}
	}
	m, pds := b.machine(), each(b.Plan.drivers(), Machine.DriverAddr)

	line(configTitle+"%s. Each key is a flag: see `man miruvor-kvnode`.", b.Host)
	line("# Restart a daemon after a change. Later bundles keep your edits, and update the addresses.\n")
	line("tls-ca: %s\ntls-cert: %s\ntls-key: %s", caFile, nodeCertFile, nodeKeyFile)
	line("tls-require-role: true\ntls-client-auth: optional")
	if m.Driver != "" {
		line("\npd:\n  name: %q", m.Driver)
		addr("7510")
		line("  memory: %v", shares.Driver)
		line("  initial-cluster: %s", yamlList(each(b.Plan.drivers(), Machine.member)))
		line("  # admin-password-file, shards, raft-log and reads-lease apply only when the cluster is created.")
		line("  admin-password-file: %s", passwordFile)
		line("  shards: %d", min(max(16, 4*len(b.Plan.initialMachines())), 256))
		if b.Plan.Creation.Durability != "" {
			line("  durability: %s # for a running cluster, use miructl cluster durability", b.Plan.Creation.Durability)
		}
		if b.Plan.Creation.RaftLog != "" {
			line("  raft-log: %s", b.Plan.Creation.RaftLog)
		}
		if b.Plan.Creation.ReadsLease {
			line("  reads-lease: true")
		}
	}
	line("\nkvnode:")
	addr("7610")
	line("  pd: %s\n  label: {zone: %q}\n  memory: %v", yamlList(pds), m.Zone, shares.storeProcess(mode))
	if mode == Combined {
		line("  %s: %s # this process runs the router, within the memory above", routerConfigKey, configFile)
	}
	line("\nrouter:")
	ports := b.Plan.ClientPorts()
	addr(ports[0].Number)
	for _, port := range ports[1:] {
		line("  %s: %q", port.Flag, net.JoinHostPort(listen, port.Number))
	}
	if b.Plan.Etcd != "" {
		line("  %s: %q", etcdNamespaceKey, b.Plan.Etcd)
	}
	if b.Plan.RouterZones {
		line("  label: {zone: %q}", m.Zone)
	}
	line("  pd: %s\n  memory: %v", yamlList(pds), shares.Router)
	return text.String()
}

func adminProfile(p *Plan, ca, password string) string {
	return fmt.Sprintf("endpoints: %s\ntls_ca: %q\npassword_file: %q\n", yamlList(p.endpoints()), ca, password)
}

func backupProfile(p *Plan) string {
	return fmt.Sprintf("endpoints: %s\ntls_ca: %s\ntls_cert: %s\ntls_key: %s\n", yamlList(p.endpoints()), caFile, backupCertFile, backupKeyFile)
}

// endpoints returns the addresses for miructl's saved connection settings: the placement drivers, and the routers on
// the drivers' machines. The routers are listed because they still serve while the drivers are down. Other machines
// are left out, so that the list does not change when a machine is added.
func (p *Plan) endpoints() []string {
	return append(each(p.drivers(), Machine.DriverAddr), each(p.drivers(), Machine.RouterAddr)...)
}

func each[T any](items []T, text func(T) string) (all []string) {
	for _, item := range items {
		all = append(all, text(item))
	}
	return all
}

// yamlList formats a YAML list. It quotes the items, because the brackets of an IPv6 address are YAML syntax.
func yamlList(items []string) string {
	quoted := make([]string, len(items))
	for i, item := range items {
		quoted[i] = fmt.Sprintf("%q", item)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}
