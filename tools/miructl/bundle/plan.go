package bundle

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/proto/metapb"
)

const (
	drivers = 3
	// maxMachines bounds the number of machines in a cluster. Each machine's bundle lists all machines, and this limit
	// keeps it far below maxBundleBytes.
	maxMachines = 1000
	// maxHostBytes bounds the length of a host name. The name must fit into a file name, together with a prefix and a
	// suffix.
	maxHostBytes = 200
)

var (
	// hostName matches a host name. It requires a letter in the last label, so that a mistyped IPv4 address does not
	// match.
	hostName = regexp.MustCompile(`^([a-z0-9][a-z0-9_-]*\.)*([a-z]|[0-9][a-z0-9_-]*[a-z])[a-z0-9_-]*$`)
	zoneName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
)

// InputError is a mistake in the arguments. Nothing was written.
type InputError struct{ error }

func badInput(format string, args ...any) error { return InputError{fmt.Errorf(format, args...)} }

// Plan lists the machines of a cluster with their zones and roles. Every machine receives the whole Plan in its bundle.
type Plan struct {
	// ID is a random name for the cluster. It lets a machine detect a bundle that is meant for another cluster. It is
	// not the cluster ID that the placement drivers choose at their first start.
	ID       string    `json:"id"`
	Machines []Machine `json:"machines"`
	// NamedZones is true if the administrator has named the zones. Otherwise each machine counts as a zone of its
	// own.
	NamedZones bool `json:"named_zones"`
	// CertHosts are extra DNS names or IP addresses for which every machine's certificate is valid.
	CertHosts []string `json:"cert_hosts,omitempty"`
	Creation  Creation `json:"creation"`
	// MasterPort gives each router an extra port (--sentinel-master-addr). Redis clients use it if they run in
	// Sentinel mode or in cluster mode. The field is false for clusters that were set up with release 0.5, because
	// their firewalls may block that port.
	MasterPort bool `json:"master_port,omitempty"`
	// RouterZones is true if each router is configured with its machine's zone. The plans of release 0.5 lack it.
	RouterZones bool `json:"router_zones,omitempty"`
	// Etcd is the default namespace of the routers' port for etcd's API. It is empty if they have no such port.
	Etcd string `json:"etcd,omitempty"`
	// Departures lists the moves, replacements and removals of machines, the oldest first.
	Departures []Departure `json:"departures,omitempty"`
}

// Machine describes one machine of the cluster. Every machine runs a store and a router, and some also run a
// placement driver or the backup.
type Machine struct {
	Host string `json:"host"`
	Zone string `json:"zone"`
	Mode Mode   `json:"mode,omitempty"`
	// Driver is the name of the machine's placement driver, or empty if it runs none.
	Driver string `json:"driver,omitempty"`
	// Added is true if the machine was added after `cluster init`.
	Added bool `json:"added,omitempty"`
	// Backup is the machine's role in the continuous backup: backupMain, backupSpare or empty.
	Backup string `json:"backup,omitempty"`
	// Adopted is the fingerprint of the certificate that the machine had when `cluster adopt` rebuilt cluster.json.
	// An installation that finds this certificate knows that it is on the right machine, and may take over the
	// existing data and services.
	Adopted string `json:"adopted,omitempty"`
}

// DriverAddr returns the address of the machine's placement driver.
func (m Machine) DriverAddr() string { return net.JoinHostPort(m.Host, "7510") }

// StoreAddr returns the address of the machine's store.
func (m Machine) StoreAddr() string { return net.JoinHostPort(m.Host, "7610") }

// RouterAddr returns the gRPC address of the machine's router.
func (m Machine) RouterAddr() string { return net.JoinHostPort(m.Host, "7400") }

// member returns the machine's entry in the placement drivers' setting initial-cluster.
func (m Machine) member() string { return m.Driver + "=" + net.JoinHostPort(m.Host, "7512") }

// Creation holds the flags that have an effect only at the first start of the cluster.
type Creation struct {
	// Durability is the mode that --durability has selected, if any.
	Durability string `json:"durability,omitempty"`
	// RaftLog says whether the Raft logs are kept in memory or on disk (--raft-log). If it is empty, the placement
	// driver's default applies.
	RaftLog    string `json:"raft_log,omitempty"`
	ReadsLease bool   `json:"reads_lease,omitempty"`
}

// newPlan returns the Plan for a new cluster: it assigns zones, placement drivers and the backup to the given
// machines. Each machine is written as HOST or HOST=ZONE.
func newPlan(args []string, o Options) (Plan, error) {
	if len(args) < drivers {
		return Plan{}, badInput("give at least three hosts; a single machine runs the installed configuration as it is")
	}
	p := Plan{NamedZones: strings.Contains(args[0], "="), Creation: o.Creation, MasterPort: true, RouterZones: true}
	for _, arg := range args {
		m, err := p.parseMachine(arg)
		if err != nil {
			return Plan{}, err
		}
		if o.Combined {
			m.Mode = Combined
		}
		p.Machines = append(p.Machines, m)
	}
	p.placeDrivers()
	p.placeBackup()
	if err := p.validate(); err != nil {
		return Plan{}, InputError{err}
	}
	return p, nil
}

// parseMachine parses HOST or HOST=ZONE. Zones must be given for all machines or for none. If none are given, each
// new machine gets a generated zone, such as z4.
func (p *Plan) parseMachine(arg string) (Machine, error) {
	text, zone, named := strings.Cut(arg, "=")
	host, err := ParseHost(text)
	switch {
	case err != nil:
		return Machine{}, InputError{err}
	case p.NamedZones && !named:
		return Machine{}, badInput("%s has no zone, but other machines have: write %[1]s=ZONE", host)
	case !p.NamedZones && named:
		return Machine{}, badInput("%s has a zone, but other machines have none: name the zones of all machines, or of none", host)
	}
	if known, ok := p.Machine(host); ok && !named {
		zone = known.Zone
	}
	for n := len(p.Machines) + 1; zone == "" && !named; n++ {
		if free := fmt.Sprint("z", n); !slices.ContainsFunc(p.Machines, inZone(free)) {
			zone = free
		}
	}
	return Machine{Host: host, Zone: zone}, nil
}

// ParseHost checks a machine's DNS name or IP address, and returns it in canonical form. It refuses addresses that
// other machines cannot reach, such as localhost.
func ParseHost(text string) (string, error) {
	if ip, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil {
		if ip = ip.Unmap(); !ip.IsGlobalUnicast() || ip.Zone() != "" {
			return "", fmt.Errorf("other machines cannot connect to %q: give the machine's address in their network", text)
		}
		return ip.String(), nil
	}
	name := strings.ToLower(strings.TrimSuffix(text, "."))
	switch {
	case name == "localhost":
		return "", errors.New("other machines cannot connect to localhost: give the machine's name in their network")
	case len(name) > maxHostBytes || !hostName.MatchString(name):
		return "", fmt.Errorf("%q is no host: give one IP address or DNS name in each argument, without a user or a port", text)
	}
	return name, nil
}

// placeDrivers assigns the placement drivers to machines in as many different zones as possible. Among equally good
// machines it takes the first.
func (p *Plan) placeDrivers() {
	for n := 1; n <= drivers; n++ {
		p.nextDriver().Driver = fmt.Sprint("pd-", n)
	}
}

// nextDriver chooses the machine for a further placement driver, preferring the zone with the fewest drivers. It
// returns nil if every machine already has a driver.
func (p *Plan) nextDriver() (best *Machine) {
	inZones := map[string]int{}
	for _, m := range p.drivers() {
		inZones[m.Zone]++
	}
	for i := range p.Machines {
		if m := &p.Machines[i]; m.Driver == "" && (best == nil || inZones[m.Zone] < inZones[best.Zone]) {
			best = m
		}
	}
	return best
}

// add adds a machine to the plan, unless the plan already has that machine. It returns the machine's host.
func (p *Plan) add(arg string) (string, error) {
	m, err := p.parseMachine(arg)
	if err != nil {
		return "", err
	}
	known, ok := p.Machine(m.Host)
	if ok && known.Zone != m.Zone {
		return "", badInput("%s is in the cluster already, in zone %s: miructl store label changes the zone of its store", m.Host, known.Zone)
	}
	if !ok {
		m.Added = true
		if p.allCombined() {
			m.Mode = Combined
		}
		p.Machines = append(p.Machines, m)
	}
	if err := p.validate(); err != nil {
		return "", InputError{err}
	}
	return m.Host, nil
}

// validate checks the addresses, zones and settings in p. An administrator may have edited cluster.json by hand, and
// a bad value must not reach the machines' configuration files.
func (p *Plan) validate() error {
	if len(p.Machines) > maxMachines {
		return fmt.Errorf("give at most %d machines", maxMachines)
	}
	for i, m := range p.Machines {
		host, err := ParseHost(m.Host)
		switch {
		case err != nil:
			return err
		case host != m.Host:
			return fmt.Errorf("write the host %q as %s", m.Host, host)
		case slices.ContainsFunc(p.Machines[:i], atHost(host)):
			return fmt.Errorf("%s is named twice: give each machine once", host)
		case !zoneName.MatchString(m.Zone):
			return fmt.Errorf("zone %q of %s: give 1 to 63 letters, digits, dots, dashes and underscores", m.Zone, host)
		case m.Mode != "" && m.Mode != Separate && m.Mode != Combined:
			return fmt.Errorf("mode %q of %s: choose %s or %s", m.Mode, host, Separate, Combined)
		}
	}
	for _, d := range p.Departures {
		if _, err := ParseHost(d.Host); err != nil {
			return err
		}
	}
	if len(p.drivers()) == 0 {
		return errors.New("no machine has a placement driver")
	}
	if _, err := metapb.DurabilityMode(p.Creation.Durability).Settings(); p.Creation.Durability != "" && err != nil {
		return fmt.Errorf("--durability %q: %w", p.Creation.Durability, err)
	}
	if !slices.Contains([]string{"", "memory", "disk"}, p.Creation.RaftLog) {
		return fmt.Errorf("--raft-log %q: choose memory or disk", p.Creation.RaftLog)
	}
	if err := keyspace.CheckName(p.Etcd); p.Etcd != "" && err != nil {
		return fmt.Errorf("etcd: %w", err)
	}
	_, err := authority.Node(p.CertHosts...)
	return err
}

// Machine returns the machine with the given DNS name or IP address, and reports whether there is one.
func (p *Plan) Machine(host string) (Machine, bool) {
	if i := slices.IndexFunc(p.Machines, atHost(host)); i >= 0 {
		return p.Machines[i], true
	}
	return Machine{}, false
}

func (p *Plan) unknownHost(host string) error {
	return badInput("%s is not in the plan, whose machines are %s", host, p.arguments(p.Machines))
}

func (p *Plan) drivers() []Machine {
	return slices.DeleteFunc(slices.Clone(p.Machines), func(m Machine) bool { return m.Driver == "" })
}

func (p *Plan) initialMachines() []Machine {
	return slices.DeleteFunc(slices.Clone(p.Machines), func(m Machine) bool { return m.Added })
}

// The method "arguments" returns the machines as they are written for `miructl cluster init`, such as "a=east
// b=west". The list is sorted.
func (p *Plan) arguments(machines []Machine) string {
	args := each(machines, p.Argument)
	slices.Sort(args)
	return strings.Join(args, " ")
}

// Argument returns a machine as the commands take it: HOST, or HOST=ZONE if the zones are named.
func (p *Plan) Argument(m Machine) string {
	if p.NamedZones {
		return m.Host + "=" + m.Zone
	}
	return m.Host
}

// SurvivesZone reports whether a majority of the placement drivers outlasts the loss of any zone.
func (p *Plan) SurvivesZone() bool {
	all, inZones := p.drivers(), map[string]int{}
	for _, m := range all {
		inZones[m.Zone]++
		if 2*inZones[m.Zone] >= len(all) {
			return false
		}
	}
	return true
}

func atHost(host string) func(Machine) bool { return func(m Machine) bool { return m.Host == host } }

func inZone(zone string) func(Machine) bool { return func(m Machine) bool { return m.Zone == zone } }

// fileName makes a machine's address usable in a file name. It replaces the colons of an IPv6 address, because scp
// and tar treat a name with a colon as a remote path.
func fileName(host string) string { return strings.ReplaceAll(host, ":", "_") }
