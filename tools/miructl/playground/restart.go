package playground

import (
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/internal/proc"
)

// restart starts a daemon again if it has exited. The map holds the times of each daemon's recent restarts. If the
// daemon keeps exiting, the method gives up and returns an error. The whole playground then stops, rather than run an
// incomplete cluster.
func (p *Playground) restart(n node, restarts map[string][]time.Time) error {
	name := n.spec.Name
	how, ended := p.children[name].Ended()
	if !ended {
		return nil
	}
	recent := slices.DeleteFunc(restarts[name], func(at time.Time) bool { return time.Since(at) > restartWindow })
	if len(recent) >= maxRestarts {
		return fmt.Errorf("%s ended (%s) after %d restarts within %v. Its last lines, from %s:\n\n%s",
			name, how, len(recent), restartWindow, n.spec.Log, proc.Tail(n.spec.Log, 10))
	}
	restarts[name] = append(recent, time.Now())
	if err := p.start(n); err != nil {
		return err
	}
	p.noteNewPid(n, p.pid(n))
	p.say("%s ended (%s), and was restarted (pid %d). Its log is %s.", name, how, p.pid(n), n.spec.Log)
	return nil
}
