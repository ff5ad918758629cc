package pdpb

import (
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/proto/metapb"
)

// DurabilityConsequence warns that new durability settings can lose writes in a power failure. An administrator must
// confirm the warning to choose such settings.
const DurabilityConsequence = "A power failure of most machines can then lose the writes that were acknowledged since the last sync."

// These are the lowest and highest values of the setting wal.sync-interval.
const (
	MinSyncInterval = 10 * time.Millisecond
	MaxSyncInterval = 10 * time.Second
)

// DurabilitySetting describes one field of metapb.Durability. Name is what "miructl config" calls the setting, and
// Flag is the placement driver's command-line flag for it.
type DurabilitySetting struct {
	Name, Flag, About string
	// Value returns this setting's field of a metapb.Durability, as text.
	Value func(*metapb.Durability) string
	// Set parses a value of this setting, and stores it in d. Its error lists the valid values.
	Set func(d *metapb.Durability, value string) error
}

// DefaultDurability returns the default durability settings of a new cluster.
func DefaultDurability() *metapb.Durability {
	return (&metapb.Durability{WalSync: metapb.WalSync_WAL_SYNC_ALWAYS}).Settled()
}

// DurabilitySettings lists the settings that determine a cluster's durability.
func DurabilitySettings() []DurabilitySetting {
	return []DurabilitySetting{
		{
			Name: "raft.log", Flag: "raft-log", About: "where stores keep the Raft log: memory or disk; a store moves it at its next start",
			Value: func(d *metapb.Durability) string { return d.RaftLog.Word() }, Set: setRaftLog,
		},
		{
			Name: "wal.sync", Flag: "wal-sync", About: "when stores sync applied writes: always (before they respond), interval or never",
			Value: func(d *metapb.Durability) string { return d.WalSync.Word() }, Set: setWALSync,
		},
		{
			Name: "wal.sync-interval", Flag: "wal-sync-interval", About: "the time between the syncs of wal.sync=interval",
			Value: func(d *metapb.Durability) string {
				return (time.Duration(d.WalSyncIntervalMs) * time.Millisecond).String()
			}, Set: setSyncInterval,
		},
	}
}

// LookupDurabilitySetting finds a setting by its name in miructl config.
func LookupDurabilitySetting(name string) (DurabilitySetting, bool) {
	for _, s := range DurabilitySettings() {
		if s.Name == name {
			return s, true
		}
	}
	return DurabilitySetting{}, false
}

// With returns a copy of d in which this setting has the given value. An empty value selects the default.
func (s DurabilitySetting) With(d *metapb.Durability, value string) (*metapb.Durability, error) {
	if value == "" {
		value = s.Value(DefaultDurability())
	}
	changed := d.Settled()
	return changed, s.Set(changed, value)
}

func setRaftLog(d *metapb.Durability, value string) error {
	for _, l := range []metapb.RaftLog{metapb.RaftLog_RAFT_LOG_MEMORY, metapb.RaftLog_RAFT_LOG_DISK} {
		if l.Word() == value {
			d.RaftLog = l
			return nil
		}
	}
	return errors.New("choose memory or disk")
}

func setWALSync(d *metapb.Durability, value string) error {
	for _, s := range []metapb.WalSync{metapb.WalSync_WAL_SYNC_ALWAYS, metapb.WalSync_WAL_SYNC_INTERVAL, metapb.WalSync_WAL_SYNC_NEVER} {
		if s.Word() == value {
			d.WalSync = s
			return nil
		}
	}
	return errors.New("choose always, interval or never")
}

func setSyncInterval(d *metapb.Durability, value string) error {
	interval, err := time.ParseDuration(value)
	if err != nil || interval < MinSyncInterval || interval > MaxSyncInterval {
		return fmt.Errorf("choose %v to %v", MinSyncInterval, MaxSyncInterval)
	}
	d.WalSyncIntervalMs = uint32(interval.Milliseconds())
	return nil
}
