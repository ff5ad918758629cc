package archtest

import (
	"fmt"
	"path"
)

const module = "github.com/miruvor/miruvor/"

// layers lists the packages by layer, lowest first. An entry includes its subpackages, and the longest matching entry
// applies. A package may import any lower layer. Imports within a layer must be listed in the map neighbours.
var layers = [][]string{
	{"proto", "internal"},
	{
		"router/internal/protocol", "router/internal/redis/hyperloglog", "kvnode/quarantine", "kvnode/lru", "kvnode/iowait", "pd/phrase",
		"shard/internal", "shard/partition", "shard/number", "shard/collection", "shard/command", "shard/keys", "shard/etcd", "shard/effect",
		"shard/engine", "shard/raftmsg", "shard/raftlog", "shard/fsm",
	},
	{"shard"},
	{
		"kvnode/store", "kvnode/segment", "kvnode/spill", "kvnode/transport", "kvnode/snapshot", "kvnode/rocks", "kvnode/pdcopy", "kvnode/kept", "kvnode/localspace",
		"router/routing", "router/internal", "router/client",
		"pd/client", "pd/cluster", "pd/health", "pd/placement", "pd/operation", "pd/schedule", "pd/meta", "pd/rebuild", "pd/events",
	},
	{"kvnode", "router", "pd"},
	{"kvnode/cmd", "router/cmd", "pd/cmd", "tools", "docs/examples"},
}

// neighbours maps a package to the packages of its own layer that it may import.
var neighbours = map[string][]string{
	"proto":            {"proto"},
	"internal":         {"proto", "internal"},
	"shard/collection": {"shard/collection/tree", "shard/collection/edit", "shard/collection/geo", "shard/number", "shard/internal/past"},
	"shard/command":    {"shard/partition", "shard/collection", "shard/internal/past"},
	"shard/effect":     {"shard/partition", "shard/number", "shard/collection", "shard/command", "shard/keys", "shard/internal/past", "shard/internal/grace"},
	"shard/etcd":       {"shard/internal/grace"},
	"shard/engine/mem": {"shard/engine"},
	"shard/fsmtest":    {"shard/write", "shard/request"},
	"shard/keys":       {"shard/partition", "shard/collection"},
	"shard/raftlog":    {"shard/engine", "shard/raftmsg"},
	"shard/fsm": {
		"shard/internal/past", "shard/internal/grace",
		"shard/partition", "shard/collection", "shard/command", "shard/keys", "shard/etcd", "shard/effect", "shard/engine", "shard/raftlog",
		"shard/raftmsg",
	},
	"shard/request":      {"shard/write"},
	"shard/write/layout": {"shard/write"},

	"kvnode/lru":        {"shard/partition"},
	"kvnode/rocks":      {"kvnode/rocks/memtable", "kvnode/rocks/wal"},
	"kvnode/localspace": {"kvnode/segment"},
	// Each subpackage of kvnode/store implements one feature of the store. kvnode/store may import its subpackages,
	// but not the other way round.
	"kvnode/store": {
		"kvnode/segment", "kvnode/spill", "kvnode/transport", "kvnode/snapshot", "kvnode/localspace",
		"kvnode/store/upkeep", "kvnode/store/watchdog", "kvnode/store/feed", "kvnode/store/waits", "kvnode/store/cuts", "kvnode/store/refusal",
		"kvnode/store/staging",
	},

	"router/internal/api/calls": {"router/internal/request/dispatch", "router/internal/tenant/guard", "router/internal/tenant/load", "router/routing/routes"},
	"router/internal/request/scan": {
		"router/internal/api/calls", "router/routing/cut", "router/internal/request/dispatch", "router/internal/tenant/guard",
		"router/routing/parts", "router/routing/routes",
	},
	"router/internal/api/kv": {
		"router/internal/api/calls", "router/routing/cut", "router/internal/request/dispatch", "router/internal/tenant/guard",
		"router/routing/parts", "router/internal/request/scan", "router/internal/request/watch",
	},
	"router/internal/api/rpc": {
		"router/internal/api/calls", "router/internal/api/kv", "router/internal/request/dispatch", "router/internal/tenant/guard",
		"router/internal/tenant/load", "router/routing/routes", "router/internal/request/scan",
		"router/internal/request/tracing", "router/internal/request/watch", "pd/client",
	},

	"router/internal/api/etcd": {
		"router/internal/api/calls", "router/internal/request/dispatch", "router/internal/tenant/fairlru", "router/internal/tenant/guard",
		"router/internal/tenant/load", "router/routing/routes",
	},
	"router/internal/api/console": {"router/internal/tenant/guard", "router/internal/api/rest", "router/internal/api/etcd", "pd/client"},
	"router/routing/cut":          {"router/routing/parts", "router/routing/routes"},
	"router/internal/request/dispatch": {
		"router/internal/request/backend", "router/internal/tenant/guard", "router/internal/tenant/load", "router/routing/parts",
		"router/routing/retry", "router/routing/routes", "router/internal/request/tracing", "router/routing/transact",
	},
	"router/internal/tenant/eviction": {
		"router/internal/api/calls", "router/internal/request/dispatch", "router/internal/tenant/guard", "router/routing/parts",
	},
	"router/internal/redis/execute":    {"router/internal/tenant/guard", "router/internal/redis/optimistic", "router/routing/transact"},
	"router/internal/tenant/keycount":  {"router/internal/tenant/guard", "router/routing/routes"},
	"router/internal/tenant/load":      {"router/internal/tenant/keycount", "router/internal/tenant/guard", "router/routing/routes"},
	"router/routing/parts":             {"router/routing/routes"},
	"router/internal/redis/optimistic": {"router/internal/redis/readahead", "router/internal/redis/scheduler", "router/routing/transact"},
	"router/internal/redis/resp": {
		"router/internal/redis/eval", "router/internal/tenant/fairlru", "router/internal/redis/commands", "router/internal/redis/wire",
		"router/internal/tenant/keycount", "router/internal/redis/execute", "router/internal/redis/optimistic",
		"router/internal/redis/pubsub", "router/internal/tenant/guard", "router/internal/tenant/load", "router/internal/redis/script",
		"router/internal/redis/tracking", "router/routing/transact",
	},
	"router/internal/api/rest": {
		"router/internal/api/calls", "router/internal/tenant/guard", "router/internal/request/tracing", "router/internal/request/watch",
	},
	"router/routing/retry":          {"router/routing/parts", "router/routing/routes"},
	"router/routing/transact":       {"router/routing/parts", "router/routing/routes"},
	"router/internal/request/watch": {"router/internal/api/calls", "router/internal/request/dispatch", "router/internal/tenant/guard"},

	"router/routertest/livetest": {"router"},

	"router/internal/redis/commands": {
		"router/internal/redis/wire", "router/internal/redis/optimistic", "router/internal/tenant/guard",
	},
	"router/internal/redis/eval": {
		"router/internal/redis/wire", "router/internal/redis/commands", "router/internal/redis/optimistic",
		"router/internal/redis/pubsub", "router/internal/redis/script", "router/internal/tenant/fairlru", "router/internal/tenant/guard",
	},
	"router/internal/redis/sentinel": {
		"router/internal/redis/wire", "router/internal/redis/commands", "router/internal/redis/pubsub", "router/internal/tenant/guard",
		"router/internal/tenant/load",
	},

	"tools/miruchaos": {"tools/miruload/load", "tools/miruload/report", "tools/miruload/result", "tools/miruload/target"},

	"tools/lab/simulator/daemons": {"tools/miructl/cli"},

	"docs/examples": {"docs/examples/go/connect"},

	"pd/health":    {"pd/cluster"},
	"pd/placement": {"pd/cluster", "pd/health"},
	"pd/operation": {"pd/cluster", "pd/health", "pd/placement"},
	"pd/schedule":  {"pd/cluster", "pd/health", "pd/placement", "pd/operation"},
}

// Layers finds imports that break the order of the layers.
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
		return true // a test helper package may import the package that it tests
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

// layerOf returns the index of a package's layer, or -1 if the package has no layer.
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
