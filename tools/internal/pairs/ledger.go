package pairs

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
)

// ledger checks that the cluster never deletes the last copy of an acknowledged write, unless an administrator tells
// it to.
//
// The ledger searches all data volumes for the acknowledged keys. It includes unmounted volumes, but not the test's
// own snapshots of volumes. It searches just before and just after each fault that destroys data. A key that vanishes
// between these two searches is blamed on the fault. Any other loss is blamed on the cluster.
type ledger struct {
	search       func(dir string, visit func([]byte)) error
	acknowledged func() []string
	volumes      []string
	// unsyncedMayVanish makes the test accept that a power failure loses acknowledged writes. It is set once the
	// durability setting is lowered.
	unsyncedMayVanish bool
	// These two fields list the keys that are allowed to be missing from all disks:
	//   - "destroyed" has the keys that an injected fault has erased. If such a key reappears, for example from a
	//     Raft log, it must not vanish again.
	//   - "discarded" has the keys that the simulated administrator has agreed to lose. They are not checked any
	//     more.
	destroyed, discarded []string
}

func (l *ledger) check() error {
	missing, err := l.missing()
	if err != nil {
		return err
	}
	if deleted := without(missing, slices.Concat(l.destroyed, l.discarded)); len(deleted) > 0 {
		return Violation(fmt.Sprintf("acknowledged writes have left their last disk without a command: %d, such as %s", len(deleted), deleted[0]))
	}
	l.destroyed = missing
	return nil
}

// destroy injects a fault that may erase the last copy of a write. It records which writes are missing afterwards, so
// that their loss is not blamed on the cluster.
func (l *ledger) destroy(fault func() error) (err error) {
	if err := l.check(); err != nil {
		return err
	}
	if err := fault(); err != nil {
		return err
	}
	l.destroyed, err = l.missing()
	return err
}

func (l *ledger) losePower(fault func() error) error {
	if l.unsyncedMayVanish {
		return l.destroy(fault)
	}
	return fault()
}

// missing returns the keys whose writes were acknowledged, but which cannot be found on any volume. It searches
// twice, because one search can miss data that a running store is moving between files.
func (l *ledger) missing() ([]string, error) {
	missing := map[string]bool{}
	for _, key := range l.acknowledged() {
		missing[key] = true
	}
	for _, volume := range slices.Concat(l.volumes, l.volumes) {
		if len(missing) == 0 {
			break
		}
		err := l.search(volume, func(data []byte) {
			for _, rest := range bytes.Split(data, []byte(keyPrefix))[1:] {
				delete(missing, keyPrefix+string(rest[:min(len(rest), keyDigits)]))
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return slices.Sorted(maps.Keys(missing)), nil
}

func without(all, these []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(these, s) })
}
