package bundle

import (
	"context"
	"slices"
	"strings"
)

// routerConfigKey is the configuration key that makes a router run inside the store's process. Its value is the path
// of the router's configuration file.
const routerConfigKey = "router-config"

// Mode says whether a machine runs its router in the store's process or in a separate process. An empty Mode keeps a
// machine's current arrangement, and gives a new machine a separate process.
type Mode string

// A machine runs its router either as a separate process or inside the store's process.
const (
	Separate Mode = "separate"
	// Combined runs the router in the store's process.
	Combined Mode = "combined"
)

// ModeState describes a machine's mode.
//
// Only miruvor.yaml decides which of the two systemd units runs the router, and a single write of that file switches
// the mode. So even a machine that reboots during a switch starts exactly one router.
type ModeState struct {
	// Configured is the mode in miruvor.yaml. "Delivered" is the mode that the last installation asked for. They can
	// differ after a manual edit.
	Configured Mode `json:"configured"`
	Delivered  Mode `json:"delivered,omitempty"`
	// Unfinished is true while the router is being moved into or out of the store's process. The move ends once the
	// services have restarted successfully with the new configuration.
	Unfinished bool `json:"unfinished,omitempty"`
	// Obstacle is the reason why the machine would refuse to move its router into or out of the store's process, or
	// "". Only Target.Describe sets this field.
	Obstacle string `json:"obstacle,omitempty"`
}

// Switches reports whether an installation would move the router into or out of the store's process, which restarts
// the store. "planned" says where cluster.json wants the router.
//
// An unfinished move is always resumed. A new move begins only if "planned" has changed since the last installation.
// So repeating an installation does not undo a move that an administrator has made by hand.
func (s ModeState) Switches(planned Mode) bool {
	return s.Unfinished || (planned != "" && planned != s.Delivered && planned != s.Configured)
}

// Switch sets whether the given machines run the router in the store's process or separately. It saves the choice in
// cluster.json, and rewrites each machine's bundle.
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

// modeState finds out whether the router runs in the store's process. It normally reads that from miruvor.yaml. If
// the file is missing, invalid or the system package's default, it uses r.Mode from the last installation.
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

// describeMode returns the machine's mode. It also does a dry run of a switch to the other mode, and puts any error
// into the field Obstacle. The caller can thus refuse an impossible switch before recording it in cluster.json.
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
