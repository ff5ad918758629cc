package playground

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/tools/internal/proc"
)

// watch tells the user when a daemon exits or comes back. With Config.Restart, it restarts the daemon. Otherwise it
// only prints the command for a restart, so that the user can observe the degraded cluster.
func (p *Playground) watch(ctx context.Context) error {
	look := time.NewTicker(250 * time.Millisecond)
	defer look.Stop()
	gone, restarts := make(map[string]bool), make(map[string][]time.Time)
	for {
		for _, n := range p.plan.nodes() {
			if !p.config.Restart {
				p.observe(n, gone)
			} else if err := p.restart(n, restarts); err != nil {
				return err
			}
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// observe tells the user if the daemon n has exited or come back since the previous call. Between calls, the map
// "gone" remembers which daemons are down.
func (p *Playground) observe(n node, gone map[string]bool) {
	name := n.spec.Name
	how, ended := p.children[name].Ended()
	if !ended {
		return
	}
	back := proc.Find([]proc.Spec{n.spec})
	switch {
	case len(back) == 0 && !gone[name]:
		gone[name] = true
		p.say("\n%s (pid %d) ended: %s. Start it again, in any terminal, with\n\n    %s\n", name, p.lastPid(n), how, n.spec.Command())
	case len(back) > 0 && (gone[name] || back[0].Pid != p.lastPid(n)):
		gone[name] = false
		p.say("%s is back (pid %d).", name, back[0].Pid)
		p.noteNewPid(n, back[0].Pid)
	}
}

// lastPid returns the last known process ID of a daemon, as recorded in p.ready.
func (p *Playground) lastPid(n node) int {
	for _, s := range p.ready.Stores {
		if s.Addr == n.addr {
			return s.PID
		}
	}
	switch n.addr {
	case p.plan.pd.addr:
		return p.ready.PD[0].PID
	default:
		return p.ready.Routers[0].PID
	}
}

func (p *Playground) noteNewPid(n node, pid int) {
	for i, s := range p.ready.Stores {
		if s.Addr == n.addr {
			p.ready.Stores[i].PID = pid
			if n.router != nil {
				p.ready.Routers[i].PID = pid
			}
		}
	}
	switch n.addr {
	case p.plan.pd.addr:
		p.ready.PD[0].PID = pid
	case p.plan.router.addr:
		p.ready.Routers[0].PID = pid
	}
	if err := p.publish(); err != nil {
		p.say("The ready file is out of date: %v", err)
	}
}
