package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// confine makes the process start in a new cgroup below the test's own.
// It writes value to the first of the files that exists, since cgroup v1 and v2
// name them differently. It changes no existing cgroup.
func (p *process) confine(controller string, value int64, files ...string) error {
	parent, err := ownCgroup(controller)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(parent, "miruvor-e2e-")
	if err != nil {
		return err
	}
	p.t.Cleanup(func() { // runs after the process is killed
		if err := os.Remove(dir); err != nil {
			p.t.Error(err)
		}
	})
	for _, name := range files {
		file := filepath.Join(dir, name)
		if _, err := os.Stat(file); err != nil {
			continue
		}
		if err := os.WriteFile(file, fmt.Append(nil, value), 0); err != nil {
			return err
		}
		p.spec.Args = append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir, p.spec.Path}, p.spec.Args...)
		p.spec.Path = "/bin/sh"
		return nil
	}
	return fmt.Errorf("%s does not delegate the %s controller", parent, controller)
}

func ownCgroup(controller string) (string, error) {
	text, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(text)) { // v2 comes last
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) == 3 && (f[1] == "" || slices.Contains(strings.Split(f[1], ","), controller)) {
			return filepath.Join("/sys/fs/cgroup", f[1], f[2]), nil
		}
	}
	return "", errors.New("this process is in no cgroup")
}
