package e2e

import "github.com/miruvor/miruvor/tools/internal/cgroup"

// limitMemory makes the process start in a new cgroup.
func (p *process) limitMemory(bytes int64) error {
	group, err := cgroup.LimitMemory(bytes)
	if err != nil {
		return err
	}
	p.t.Cleanup(func() { // runs after the process is killed
		if err := group.Remove(); err != nil {
			p.t.Error(err)
		}
	})
	p.spec.Args = append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, string(group), p.spec.Path}, p.spec.Args...)
	p.spec.Path = "/bin/sh"
	return nil
}
