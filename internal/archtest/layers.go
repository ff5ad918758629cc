package archtest

import (
	"fmt"
	"path"
)

const module = "github.com/miruvor/miruvor/"

// layers lists packages bottom up; a name stands for what lies below it too,
// and the longest name counts. A package may import any lower layer, and its
// own layer only as neighbours says.
var layers = [][]string{
	{"proto", "internal"},
	{"router/hyperloglog", "kvnode/quarantine", "kvnode/lru", "shard/partition", "shard/number", "shard/collection", "shard/command", "shard/keys", "shard/effect", "shard/engine", "shard/raftlog", "shard/fsm"},
	{"shard"},
	{
		"kvnode/store", "kvnode/segment", "kvnode/spill", "kvnode/transport", "kvnode/snapshot", "kvnode/rocks",
		"router/execute", "router/optimistic", "router/pubsub", "router/dispatch", "router/retry", "router/parts", "router/transact", "router/cut", "router/routes", "router/backend", "router/guard", "router/keycount", "router/load", "router/resp", "router/rest", "router/watch", "router/console", "router/script", "router/tracking", "router/client",
		"router/rpc", "router/calls", "router/scan", "router/eviction", "router/tracing",
		"pd/client", "pd/cluster", "pd/placement", "pd/operation", "pd/schedule", "pd/meta", "pd/rebuild", "kvnode/pdcopy",
	},
	{"kvnode", "router", "pd"},
	{"kvnode/cmd", "router/cmd", "pd/cmd", "tools", "docs/examples"},
}

// neighbours are the imports allowed within a layer: importer to imported.
var neighbours = map[string][]string{
	"proto":            {"proto"},
	"internal":         {"proto", "internal"},
	"shard/collection": {"shard/collection/tree", "shard/collection/edit", "shard/number"},
	"shard/command":    {"shard/partition", "shard/collection"},
	"shard/effect":     {"shard/partition", "shard/number", "shard/collection", "shard/command", "shard/keys"},
	"shard/engine/mem": {"shard/engine"},
	"shard/fsmtest":    {"shard/write", "shard/request"},
	"shard/keys":       {"shard/partition", "shard/collection"},
	"shard/raftlog":    {"shard/engine"},
	"shard/fsm":        {"shard/partition", "shard/collection", "shard/command", "shard/keys", "shard/effect", "shard/engine", "shard/raftlog"},
	"shard/request":    {"shard/write"},

	"kvnode/rocks": {"kvnode/rocks/memtable", "kvnode/rocks/wal"},
	"kvnode/store": {"kvnode/segment", "kvnode/spill", "kvnode/transport", "kvnode/snapshot"},

	"router/calls": {"router/dispatch", "router/guard", "router/routes"},
	"router/scan":  {"router/calls", "router/cut", "router/dispatch", "router/guard", "router/parts", "router/routes"},
	"router/rpc":   {"router/calls", "router/cut", "router/dispatch", "router/guard", "router/load", "router/parts", "router/routes", "router/scan", "router/tracing", "router/watch", "pd/client"},

	"router/console":    {"router/guard", "router/rest", "pd/client"},
	"router/cut":        {"router/parts", "router/routes"},
	"router/dispatch":   {"router/backend", "router/guard", "router/load", "router/parts", "router/retry", "router/routes", "router/tracing", "router/transact"},
	"router/eviction":   {"router/calls", "router/dispatch", "router/guard", "router/parts"},
	"router/execute":    {"router/guard", "router/optimistic", "router/transact"},
	"router/keycount":   {"router/guard", "router/routes"},
	"router/load":       {"router/keycount", "router/guard", "router/routes"},
	"router/parts":      {"router/routes"},
	"router/resp":       {"router/resp/commands", "router/resp/wire", "router/keycount", "router/execute", "router/optimistic", "router/pubsub", "router/guard", "router/load", "router/script", "router/tracking", "router/transact"},
	"router/optimistic": {"router/transact"},
	"router/rest":       {"router/guard", "router/load", "router/tracing", "router/watch"},
	"router/retry":      {"router/parts", "router/routes"},
	"router/transact":   {"router/parts", "router/routes"},
	"router/watch":      {"router/dispatch", "router/guard"},

	"tools/miruchaos": {"tools/miruload/load", "tools/miruload/report", "tools/miruload/result", "tools/miruload/target"},

	"docs/examples": {"docs/examples/go/connect"},

	"pd/placement": {"pd/cluster"},
	"pd/operation": {"pd/cluster", "pd/placement"},
	"pd/schedule":  {"pd/cluster", "pd/placement", "pd/operation"},
}

// Layers finds imports that do not point down.
func Layers(packages []Package) []Violation {
	var found []Violation
	for _, p := range packages {
		if layerOf(p.Path) < 0 {
			found = append(found, Violation{p.Path, "has no layer: give it one in internal/archtest/layers.go"})
			continue
		}
		for _, f := range p.source() {
			for _, imported := range f.imports() {
				if ours(imported) && !standsBelow(imported, p.Path) {
					found = append(found, Violation{f.Name, fmt.Sprintf("imports %s, which does not stand below %s", imported, p.Path)})
				}
			}
		}
	}
	return found
}

func standsBelow(imported, importer string) bool {
	if layerOf(imported) != layerOf(importer) {
		return layerOf(imported) < layerOf(importer)
	}
	if suite(importer) && path.Dir(importer) == imported {
		return true // a suite stands on what it is for
	}
	if tool, inTool := toolOf(importer); inTool && (within(imported, tool) || within(imported, "tools/internal")) {
		return true
	}
	for top, allowed := range neighbours {
		if within(importer, top) && withinAny(imported, allowed) {
			return true
		}
	}
	return false
}

// layerOf returns the height of a package, or -1 if the plan does not name it.
func layerOf(pkg string) int {
	height, longest := -1, 0
	for i, names := range layers {
		for _, name := range names {
			if within(pkg, name) && len(name) > longest {
				height, longest = i, len(name)
			}
		}
	}
	return height
}
