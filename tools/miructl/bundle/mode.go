package bundle

import (
	"context"
	"slices"
	"strings"
)

// routerConfigKey is the configuration key that makes a store run a router in its own process. Its value is the path
// of the router's configuration file.
const routerConfigKey = "router-config"

// Mode says in which process a machine runs its router. If the mode is empty, an installed machine stays as it is,
// and a new machine gets a separate router process.
type Mode string

// The modes.
const (
	Separate Mode = "separate"
	// Combined runs the router in the store's process.
	Combined Mode = "combined"
)

// ModeState compares a machine's actual Mode with the Mode that its bundles have asked for.
//
// A change of the Mode takes effect with one write of miruvor.yaml. The systemd units of the store and of the router
// both read that file, so a machine that reboots at any step starts exactly one router.
type ModeState struct {
	// Configured is the mode that miruvor.yaml sets. The field Delivered is the mode that the last bundle asked for.
	Configured Mode `json:"configured"`
	Delivered  Mode `json:"delivered,omitempty"`
	// Unfinished says that a change of the mode has begun, but the services are not yet known to run in the new mode.
	Unfinished bool `json:"unfinished,omitempty"`
	// Obstacle is the reason why the machine would refuse to switch from its configured mode, or "". Only
	// Target.Describe sets this field.
	Obstacle string `json:"obstacle,omitempty"`
}

// Switches reports whether a bundle with the given mode makes the machine change its mode. Such a change restarts the
// store. If an administrator has changed the mode by hand, bundles keep that edit until the plan's mode changes.
func (s ModeState) Switches(planned Mode) bool {
	return s.Unfinished || planned != "" && planned != s.Delivered && planned != s.Configured
}

// Switch sets the Mode of the given machines in the plan, and writes all bundles.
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

// modeState reads the machine's mode from miruvor.yaml. If that file is missing, is damaged, or is the system
// package's default, the mode comes from the record of the last bundle.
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

// describeMode returns the machine's mode, and any obstacle that a dry run of a switch to the other mode finds. The
// caller can thus refuse a switch before it changes the plan.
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
