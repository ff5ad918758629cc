package bundle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// DepartureKind says whether a machine is moved, replaced or retired.
type DepartureKind string

// These are the ways in which a machine can give up its address.
const (
	// Move gives a machine a new address. The machine keeps its disks.
	Move DepartureKind = "move"
	// Replace substitutes a new, empty machine for a lost one.
	Replace DepartureKind = "replace"
	// Retire removes a machine, and gives its roles to other machines of the cluster.
	Retire DepartureKind = "retire"
)

// Departure describes a machine that gives up its address, which is in the field Host. The machine is moved to
// another address, replaced, or removed from the cluster.
type Departure struct {
	Kind DepartureKind `json:"kind"`
	Host string        `json:"host"`
	// To is the new address after a move or a replacement. A replacement may reuse the old address. The field is
	// empty if the machine is removed.
	To string `json:"to,omitempty"`
	// Zone is the zone of the replacement machine, if that differs from the zone of the lost machine.
	Zone string `json:"zone,omitempty"`
}

// ParseDeparture parses the arguments of a command that moves, replaces or retires a machine: the old host and,
// optionally, the new host as HOST or HOST=ZONE.
func ParseDeparture(kind DepartureKind, args ...string) (d Departure, err error) {
	d.Kind = kind
	if d.Host, err = ParseHost(args[0]); err != nil {
		return d, InputError{err}
	}
	if kind == Retire {
		return d, nil
	}
	to, zone, named := strings.Cut(args[len(args)-1], "=")
	d.Zone = zone
	d.To, err = ParseHost(to)
	switch {
	case err != nil:
		return d, InputError{err}
	case named && kind == Move:
		return d, badInput("a machine that moves keeps its zone: leave it out, and change it with miructl store label")
	case named && zone == "":
		return d, badInput("the zone of %s is empty: name it, or leave out the =", d.To)
	case kind == Move && d.To == d.Host:
		return d, badInput("the old and the new host are both %s: give the new one second", d.To)
	}
	return d, nil
}

// String returns the miructl command line that requests this move, replacement or removal.
func (d Departure) String() string {
	return strings.TrimRight(fmt.Sprintf("miructl cluster %s-machine %s %s=%s", d.Kind, d.Host, d.To, d.Zone), " =")
}

// Depart records a departure in cluster.json, and rewrites all bundles. The departure counts as unfinished until
// FinishDeparture is called.
func (d Dir) Depart(departure Departure) (Result, error) {
	return d.update(func(s *State) (err error) {
		*s, err = s.After(departure)
		return err
	})
}

// FinishDeparture records in cluster.json that the running cluster has completed a departure.
func (d Dir) FinishDeparture(departure Departure) (Result, error) {
	return d.update(func(s *State) error {
		s.Unfinished = without(s.Unfinished, []Departure{departure})
		return nil
	})
}

// Has reports whether s already includes the given departure.
func (s State) Has(d Departure) bool {
	_, stays := s.Plan.Machine(d.Host)
	return slices.Contains(s.Unfinished, d) || (!stays && slices.Contains(s.Plan.Departures, d))
}

// Hosts lists the addresses of all machines that need a bundle. That includes the machines that are still being
// removed. Installing a bundle on those stops their services.
func (s State) Hosts() []string {
	hosts := each(s.Plan.Machines, func(m Machine) string { return m.Host })
	for _, d := range s.Unfinished {
		if d.Kind == Retire {
			hosts = append(hosts, d.Host)
		}
	}
	return hosts
}

// movedFrom returns the former host of a machine whose latest unfinished departure is a move, or else "".
func (s State) movedFrom(host string) (former string) {
	for _, d := range s.Unfinished {
		switch {
		case d.To != host:
		case d.Kind == Move:
			former = d.Host
		default:
			former = ""
		}
	}
	return former
}

// After returns a copy of s with the departure d applied, so that d's machine is moved, replaced or removed.
func (s State) After(d Departure) (State, error) {
	if s.Has(d) {
		return s, nil
	}
	p := &s.Plan
	at := slices.IndexFunc(p.Machines, atHost(d.Host))
	_, taken := p.Machine(d.To)
	switch {
	case at < 0:
		return s, p.unknownHost(d.Host)
	case taken && d.To != d.Host:
		return s, badInput("%s is in the cluster already: give a new host, or run miructl cluster retire-machine %s", d.To, d.Host)
	case d.Zone != "" && !p.NamedZones:
		return s, badInput("%s has a zone, but other machines have none: leave it out", d.To)
	}
	if err := s.checkVacated(d.To); err != nil {
		return s, err
	}
	p.Machines = slices.Clone(p.Machines)
	if m := &p.Machines[at]; d.Kind != Retire {
		m.Host, m.Zone = d.To, cmp.Or(d.Zone, m.Zone)
	} else if err := p.retire(at); err != nil {
		return s, err
	}
	if d.To != d.Host {
		p.Departures = appendRecent(p.Departures, d)
	}
	s.Unfinished = append(slices.Clone(s.Unfinished), d)
	if err := p.validate(); err != nil {
		return s, InputError{err}
	}
	return s, nil
}

// checkVacated refuses to reuse an address while the machine that had it is still being removed from the cluster. The
// removal finds the old store by its address, and could otherwise pick the new machine's store by mistake.
func (s State) checkVacated(host string) error {
	for _, d := range s.Unfinished {
		if d.Host == host && d.Kind != Move && d.To != d.Host {
			return fmt.Errorf("the former machine at %s is still leaving the cluster: first repeat %v", host, d)
		}
	}
	return nil
}

// retire removes p.Machines[at]. If that machine has a placement driver, a machine in the zone with the fewest
// drivers gets a new one. The new driver has the same name, so that it replaces the old driver in the drivers' group.
func (p *Plan) retire(at int) error {
	leaving, survived := p.Machines[at], p.SurvivesZone()
	p.Machines = slices.Delete(p.Machines, at, at+1)
	successor := p.nextDriver()
	if len(p.Machines) < drivers || (leaving.Driver != "" && successor == nil) {
		return fmt.Errorf("the cluster cannot spare %s, because too few machines would remain: first run miructl cluster add-machine", leaving.Host)
	}
	if leaving.Driver != "" {
		successor.Driver = leaving.Driver
	}
	if survived && !p.SurvivesZone() {
		return fmt.Errorf("the cluster cannot spare %s, because the loss of one zone could then stop it: first add a machine in zone %s", leaving.Host, leaving.Zone)
	}
	p.placeBackup()
	return nil
}

// LeadsTo reports whether a data disk from the machine at address "from" may now be at address "to". That is possible
// if the machine was moved or replaced, perhaps several times. Even a replacement machine may have been given the old
// machine's disk.
func (p *Plan) LeadsTo(from, to string) bool {
	hosts := []string{from}
	for _, d := range p.Departures {
		if d.Kind != Retire && slices.Contains(hosts, d.Host) {
			hosts = append(hosts, d.To)
		}
	}
	return slices.Contains(hosts, to)
}
