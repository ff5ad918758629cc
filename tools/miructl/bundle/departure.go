package bundle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// DepartureKind says whether a machine is moved, replaced or retired.
type DepartureKind string

// The kinds of departures.
const (
	// Move gives a machine a new address. The machine keeps its disks.
	Move DepartureKind = "move"
	// Replace gives the roles of a lost machine to an empty one.
	Replace DepartureKind = "replace"
	// Retire removes a machine, and gives its roles to other machines of the cluster.
	Retire DepartureKind = "retire"
)

// Departure is a change of the plan in which a machine gives up its address (its host): the machine is moved to
// another address, replaced, or removed.
type Departure struct {
	Kind DepartureKind `json:"kind"`
	Host string        `json:"host"`
	// To is the new host. It is empty if the kind is Retire, and may equal the field Host if the kind is Replace.
	To string `json:"to,omitempty"`
	// Zone is the zone of the replacement machine, if that differs from the zone of the lost machine.
	Zone string `json:"zone,omitempty"`
}

// ParseDeparture parses the command-line arguments of a departure: the old host and, optionally, the new host as HOST
// or HOST=ZONE.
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

// String returns the command that makes the change.
func (d Departure) String() string {
	return strings.TrimRight(fmt.Sprintf("miructl cluster %s-machine %s %s=%s", d.Kind, d.Host, d.To, d.Zone), " =")
}

// Depart moves, replaces or removes a machine in the plan, and writes all bundles. The departure counts as unfinished
// until FinishDeparture is called.
func (d Dir) Depart(departure Departure) (Result, error) {
	return d.update(func(s *State) (err error) {
		*s, err = s.After(departure)
		return err
	})
}

// FinishDeparture records that a departure is complete in the running cluster too, and not only in the plan.
func (d Dir) FinishDeparture(departure Departure) (Result, error) {
	return d.update(func(s *State) error {
		s.Unfinished = without(s.Unfinished, []Departure{departure})
		return nil
	})
}

// Has reports whether a departure was already applied to the plan.
func (s State) Has(d Departure) bool {
	_, stays := s.Plan.Machine(d.Host)
	return slices.Contains(s.Unfinished, d) || !stays && slices.Contains(s.Plan.Departures, d)
}

// Hosts lists the hosts that get a bundle: the machines of the plan, and the machines whose removal is unfinished.
func (s State) Hosts() []string {
	hosts := each(s.Plan.Machines, func(m Machine) string { return m.Host })
	for _, d := range s.Unfinished {
		if d.Kind == Retire {
			hosts = append(hosts, d.Host)
		}
	}
	return hosts
}

// After returns the state that follows a departure.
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

// checkVacated refuses to reuse a host while the store of the host's former machine is still in the cluster. That
// store is identified only by its address, so it could be confused with the store of the new machine.
func (s State) checkVacated(host string) error {
	for _, d := range s.Unfinished {
		if d.Host == host && d.Kind != Move && d.To != d.Host {
			return fmt.Errorf("the former machine at %s is still leaving the cluster: first repeat %v", host, d)
		}
	}
	return nil
}

// retire removes the machine at an index from the plan. Its placement driver moves to a machine in the zone with the
// fewest drivers. The driver keeps its name, so that the new process replaces the old member of that name.
func (p *Plan) retire(at int) error {
	leaving, survived := p.Machines[at], p.SurvivesZone()
	p.Machines = slices.Delete(p.Machines, at, at+1)
	successor := p.nextDriver()
	if len(p.Machines) < drivers || leaving.Driver != "" && successor == nil {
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

// leadsTo reports whether the plan's departures may have brought the disks of the first host to the second host.
// Replacements count as well as moves, because the data disk of a lost machine may be found again.
func (p *Plan) leadsTo(from, to string) bool {
	hosts := []string{from}
	for _, d := range p.Departures {
		if d.Kind != Retire && slices.Contains(hosts, d.Host) {
			hosts = append(hosts, d.To)
		}
	}
	return slices.Contains(hosts, to)
}
