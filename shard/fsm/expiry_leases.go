package fsm

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/internal/grace"
)

// Interruption is the end of the last period in which the owners of leases may have been unable to renew them (E11).
type Interruption struct {
	// AgoMs is negative while clients are still expected to be reconnecting.
	AgoMs int64
	// Version is that of the shard's newest write at that time. A lease with a higher one has been renewed since.
	Version uint64
}

// AddGrace writes into the commands of [Machine.Due] what is left of each key's grace period. Only leases get that time,
// but the index of expiries does not say which keys those are.
func (m *Machine) AddGrace(due []command.Command, last Interruption) error {
	if m.state.Level < level.Leases || last.AgoMs >= grace.MaxMs {
		return nil
	}
	for i := range due {
		for j := range due[i].Writes {
			reap := &due[i].Writes[j]
			if reap.Condition.Version > last.Version {
				continue
			}
			periodMs, err := m.gracePeriodMs(reap.Key)
			if err != nil {
				return err
			}
			if leftMs := int64(periodMs) - last.AgoMs; leftMs > 0 {
				reap.Expiry = command.Expiry{Lifetime: command.For, Ms: uint64(leftMs), IsLease: true}
			}
		}
	}
	return nil
}

// WithoutLeases takes the leases out of a result of [Machine.Due]. The next search finds them again.
func (m *Machine) WithoutLeases(due Expired) (rest Expired, err error) {
	for _, c := range due.Commands {
		c.Writes = slices.DeleteFunc(c.Writes, func(reap command.Command) bool {
			isLease, failure := m.isLease(reap.Key)
			err = cmp.Or(err, failure)
			return isLease
		})
		if c.Kind != command.Batch || len(c.Writes) > 0 {
			rest.Commands, rest.OldestMs, rest.More = append(rest.Commands, c), due.OldestMs, due.More
		}
	}
	return rest, err
}

func (m *Machine) isLease(key []byte) (bool, error) {
	if leaseKey, isTimer := etcd.LeaseOfTimer(key); isTimer {
		stored, err := m.read(leaseKey) // The timer of the history has none.
		return stored != nil, err
	}
	stored, _, err := records{m}.glance(key)
	return stored != nil && stored.IsLease, err
}

// gracePeriodMs is longer for the long leases of an etcd, because not all of its clients repeat a renewal that has failed.
func (m *Machine) gracePeriodMs(key []byte) (uint64, error) {
	leaseKey, isTimer := etcd.LeaseOfTimer(key)
	if !isTimer {
		return grace.MinMs, nil
	}
	stored, err := m.read(leaseKey)
	if stored == nil {
		return 0, err
	}
	lease, _ := etcd.DecodeLease(stored.Value) // Any period will do for a damaged lease.
	return grace.PeriodMs(lease.TTLMs()), nil
}

// writeExtension stores a later deadline for a key that is a lease. It takes no version, and the history leaves it out.
func (m *Machine) writeExtension(c *effect.Change) error {
	if err := counting(records{m}).write(c); err != nil {
		return err
	}
	m.stage(write{key: c.Key, record: c.Record, cause: cause{kind: command.Reap}, keepsVersion: true}, c.Replaced)
	return nil
}
