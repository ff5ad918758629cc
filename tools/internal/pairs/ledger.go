package pairs

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
)

// ledger checks that the cluster never deletes the last copy of an acknowledged write, unless an administrator asks
// for that.
//
// It searches all volumes, mounted or not, before and after each fault that destroys data. A write that vanishes
// between these two searches is blamed on the fault. A write that vanishes at any other time is blamed on the
// cluster. Volume snapshots and clones are not searched.
type ledger struct {
	search       func(dir string, visit func([]byte)) error
	acknowledged func() []string
	volumes      []string
	// unsyncedMayVanish says that the guarantees allow a power failure to lose writes.
	unsyncedMayVanish bool
	// These keys may be missing from all disks. The field destroyed lists the keys that a fault has removed. Such
	// keys are checked again if they reappear, for example from a Raft log. The field discarded lists the keys that
	// the administrator has given up for good.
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

// destroy runs a fault that may destroy the last copy of a write, and records which writes are missing afterwards.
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

// missing returns the acknowledged keys that are on no volume. It searches the volumes twice, because running
// stores move data between files during a search.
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
