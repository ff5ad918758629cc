package bundle

import (
	"context"
	"slices"
	"strings"
)

// routerConfigKey makes a store run the router that the named file configures.
const routerConfigKey = "router-config"

// Mode says in which process a machine runs its router. The empty mode leaves an installed machine
// as it is, and gives a new one a separate router.
type Mode string

// The modes.
const (
	Separate Mode = "separate"
	// Combined runs the router in the store's process.
	Combined Mode = "combined"
)

// ModeState compares a machine's actual mode with the mode that its bundles have asked for.
//
// A switch takes effect with one write of miruvor.yaml. The store's unit and the router's both
// follow that file, so a machine that reboots at any step starts exactly one router.
type ModeState struct {
	// Configured is the mode of miruvor.yaml, and Delivered that of the last bundle.
	Configured Mode `json:"configured"`
	Delivered  Mode `json:"delivered,omitempty"`
	// Unfinished says that a change of the mode has begun, but the services are not yet known to run in the new mode.
	Unfinished bool `json:"unfinished,omitempty"`
	// Obstacle is the reason why the machine would refuse the other mode. Only Describe sets it.
	Obstacle string `json:"obstacle,omitempty"`
}

// Switches reports whether a bundle with the planned mode makes the machine switch, which restarts its store. If
// an administrator has changed the mode by hand, bundles keep that edit until the plan's mode changes.
func (s ModeState) Switches(planned Mode) bool {
	return s.Unfinished || planned != "" && planned != s.Delivered && planned != s.Configured
}

// Switch gives a mode to machines of the plan, and writes all bundles.
func (d Dir) Switch(mode Mode, hosts ...string) (Result, error) {
	return d.update(func(s *State) error {
		for i, m := range s.Plan.Machines {
			if slices.Contains(hosts, m.Host) {
				s.Plan.Machines[i].Mode = mode
			}
		}
		return nil
	})
}

// Select returns the hosts that the arguments name, or all hosts if there is no argument.
func (p *Plan) Select(args []string) (hosts []string, err error) {
	if len(args) == 0 {
		return each(p.Machines, func(m Machine) string { return m.Host }), nil
	}
	for _, arg := range args {
		host, err := ParseHost(arg)
		if err != nil {
			return nil, InputError{err}
		}
		if _, ok := p.Machine(host); !ok {
			return nil, p.unknownHost(host)
		}
		hosts = union(hosts, []string{host})
	}
	return hosts, nil
}

func (p *Plan) allCombined() bool {
	return !slices.ContainsFunc(p.Machines, func(m Machine) bool { return m.Mode != Combined })
}

// modeState reads the machine's mode from miruvor.yaml. It uses the record instead if that file is missing, is
// damaged, or is the system package's default.
func (t *Target) modeState(r record) ModeState {
	s := ModeState{Configured: Separate, Delivered: r.Mode, Unfinished: r.Switching}
	combined := r.Mode == Combined
	text, _ := t.read(configFile)
	if config, err := t.readConfig(); err == nil && !strings.Contains(text, oneMachineMark) {
		combined = config.Section("kvnode").Text(routerConfigKey) != ""
	}
	if combined {
		s.Configured = Combined
	}
	return s
}

// describeMode returns the machine's mode, and any obstacle that a dry run of a switch finds. A switch can thus be
// refused before the plan changes.
func (t *Target) describeMode(ctx context.Context, r record) ModeState {
	s, other := t.modeState(r), Combined
	if s.Configured == Combined {
		other = Separate
	}
	config, err := t.readConfig()
	if err == nil {
		err = t.switchConfig(ctx, config, other)
	}
	if err != nil {
		s.Obstacle = err.Error()
	}
	return s
}
