package playground

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/internal/proc"
)

// A daemon is killed if it does not stop within its grace period. The periods add up to less than 5 s.
//
// The router stops first, so that no request is in flight while the stores persist their state. The placement driver
// stops last, because the other daemons use it.
const (
	routerGrace = 1200 * time.Millisecond
	storeGrace  = 2200 * time.Millisecond
	pdGrace     = 1200 * time.Millisecond
)

// Stop stops the router, then the stores, and then the placement driver. That includes daemons that the user has
// restarted by hand. If ctx ends, the remaining daemons are killed. Stop may be called even after Run has failed.
func (p *Playground) Stop(ctx context.Context) {
	p.say("\nStopping.")
	var killed []string
	if p.plan.combined() {
		killed = p.end(ctx, routerGrace+storeGrace, p.plan.stores...)
	} else {
		killed = p.end(ctx, routerGrace, p.plan.router)
		killed = append(killed, p.end(ctx, storeGrace, p.plan.stores...)...)
	}
	killed = append(killed, p.end(ctx, pdGrace, p.plan.pd)...)
	p.stopLogs()
	if p.config.ReadyFile != "" {
		_ = os.Remove(p.config.ReadyFile) // Ignore the error, because the file is absent if the cluster never became ready.
	}
	if len(killed) > 0 {
		p.say("Did not end in time and were killed: %s.", strings.Join(killed, ", "))
	}
	if p.config.Ephemeral {
		p.say("Stopped; the data is removed.")
	} else {
		p.say("Stopped. The data is kept in %s.", p.plan.dir)
	}
	p.close()
}

// end stops the processes of the given nodes, and returns the names of the processes that had to be killed.
func (p *Playground) end(ctx context.Context, grace time.Duration, nodes ...node) []string {
	var running []proc.Running
	for _, n := range nodes {
		child, started := p.children[n.spec.Name]
		if !started {
			continue
		}
		if _, ended := child.Ended(); !ended {
			running = append(running, child.Running())
		}
	}
	for _, found := range proc.Find(specs(nodes)) {
		ours := slices.ContainsFunc(running, func(r proc.Running) bool { return r.Pid == found.Pid })
		if !ours {
			running = append(running, found)
		}
	}
	return proc.Stop(ctx, grace, running...)
}
