package kvnode

import (
	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/pdcopy"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/shard/fsm"
)

// Formats lists the newest formats that a storage node writes; it also reads all older ones.
// Package main adds the format of the engine.
func Formats() []version.Format {
	return []version.Format{
		{Name: "log entries", Version: command.Format},
		{Name: "log files", Version: segment.Format},
		{Name: "store records", Version: localspace.Format},
		{Name: "applied state", Version: fsm.StateFormat},
		{Name: "ancestries", Version: fsm.AncestryFormat},
		{Name: "etcd namespaces", Version: etcd.Format},
		{Name: "driver records", Version: pdcopy.Format},
		{Name: "directory summary", Version: summaryFormat},
	}
}
