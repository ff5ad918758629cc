package archtest

import (
	"fmt"
	"strings"
)

// border restricts which packages may import a path. It applies to tests too: a test that needs a forbidden import
// shows that the code is in the wrong place.
type border struct {
	imported string   // the restricted import path, including its subpackages
	except   []string // subpackages that any package may import
	only     []string // the packages that may import the restricted path
	why      string
}

var borders = []border{
	{
		imported: "C",
		only:     []string{"kvnode/rocks"},
		why:      "everything else must build with CGO_ENABLED=0",
	},
	{
		imported: "github.com/linxGnu/grocksdb",
		only:     []string{"kvnode/rocks"},
		why:      "kvnode/rocks is the only package that knows RocksDB",
	},
	{
		imported: "kvnode/rocks",
		only:     []string{"kvnode/rocks", "kvnode/cmd"},
		why:      "everything else meets an engine through shard/engine and builds without cgo",
	},
	{
		imported: "go.etcd.io/etcd",
		// The simulator's package "daemons" may import etcd because it simulates an etcd server.
		only: []string{
			"pd", "router/internal/api/etcd", "router/routertest", "tools/miruload/target", "tools/miructl/importer", "tools/miructl/etcdmove",
			"tools/miruload/studies/etcdapi", "tools/lab/e2e", "tools/lab/simulator/daemons", "tools/lab/simulator/etcdcompare",
			"tools/miruload/studies/fairness", "tools/miruchaos/protocols", "tools/internal/pairs", "shard/etcdfile",
			"internal/net/untrusted", // Its tests measure etcd's messages.
		},
		why: "only what the placement driver promises lies in etcd (routers serve its API, miruload measures it as a peer, and miructl imports from it)",
	},
	{
		imported: "github.com/aws",
		only:     []string{"tools/miructl/backup/s3"},
		why:      "only the backups of miructl need credentials for S3",
	},
	{
		imported: "github.com/minio/minio-go",
		only:     []string{"tools/miructl/backup/s3", "tools/lab/e2e"}, // the end-to-end tests create buckets
		why:      "only the backups of miructl speak S3",
	},
	{
		imported: "go.etcd.io/raft",
		only:     []string{"shard", "kvnode", "tools"},
		why:      "what is replicated, and how, is a matter of shards and of the store that hosts them",
	},
	{
		imported: "kvnode",
		except:   []string{"kvnode/rocks"},
		only:     []string{"kvnode", "tools/lab/simulator"},
		why:      "services meet in proto, shard/{partition,command,keys,effect,write,request} and pd/client, nowhere else",
	},
	{
		imported: "router",
		except:   []string{"router/client", "router/coord", "router/routing"},
		// kvnode/cmd runs a router beside a store, and the others run routers for tests.
		only: []string{"router", "kvnode/cmd", "tools/internal/clustertest", "tools/lab/simulator/daemons", "tools/lab/simulator/etcdcompare"},
		why:  "services meet in proto, shard/{partition,command,keys,effect,write,request} and pd/client, nowhere else",
	},
	{
		imported: "router/routing",
		only:     []string{"router", "tools/lab/simulator"},
		why:      "only routers route requests to stores, and the simulator stands in for them",
	},
	{
		imported: "router/client",
		only:     []string{"router", "tools", "docs/examples"},
		why:      "services meet in proto, shard/{partition,command,keys,effect,write,request} and pd/client, nowhere else",
	},
	{
		imported: "router/coord",
		only:     []string{"router/coord", "tools", "docs/examples"},
		why:      "it is a library for applications",
	},
	{
		imported: "pd",
		except:   []string{"pd/client"},
		only:     []string{"pd", "tools/lab/simulator"},
		why:      "others speak to the placement driver through pd/client",
	},
	{
		imported: "shard",
		except: []string{
			"shard/partition", "shard/collection", "shard/command", "shard/keys", "shard/effect",
			"shard/write", "shard/request", "shard/delta", "shard/rdb", "shard/etcd", "shard/etcdfile", "shard/fsmtest",
		},
		only: []string{"shard", "kvnode", "tools/lab/simulator"},
		why:  "other services know shard/{partition,collection,command,keys,effect,write,request,delta,etcd,etcdfile}, and nothing else of shard",
	},
}

// closed maps a package to the only packages of this module that it may import.
var closed = map[string][]string{
	// Applications import the Go client, so it must have few dependencies.
	"router/client": {
		"proto", "internal/net/address", "internal/net/backoff", "internal/budget", "internal/work", "internal/net/callstream", "internal/net/dial",
		"internal/net/hedge", "internal/keyspace/plainkeys", "internal/session", "internal/security/tlsconfig",
	},
	"router/coord": {"router/client"},
	"pd/client":    {"pd/client", "proto", "shard/partition", "internal"},
}

// Borders finds imports that the importing package is not allowed to use.
func Borders(packages []Package) []Violation {
	var found []Violation
	for _, p := range packages {
		for _, f := range p.Files {
			for _, imported := range f.imports() {
				found = append(found, crossings(p.Path, f, imported)...)
			}
		}
	}
	return found
}

func crossings(importer string, f *File, imported string) []Violation {
	var found []Violation
	for _, b := range borders {
		if b.holds(imported) && !b.admits(importer) {
			found = append(found, Violation{f.Name, fmt.Sprintf("imports %s: %s", imported, b.why)})
		}
	}
	allowed, isClosed := closed[importer]
	if isClosed && !f.Test && ours(imported) && !withinAny(imported, allowed) {
		found = append(found, Violation{f.Name, fmt.Sprintf("imports %s: of ours it may import only %s",
			imported, strings.Join(allowed, ", "))})
	}
	return found
}

func (b border) holds(imported string) bool {
	return within(imported, b.imported) && !withinAny(imported, b.except)
}

// admits reports whether the given package may import the restricted path b.imported.
//
// Unlike the rest of pd, pd/client may not import etcd. Other components import pd/client, and they must not depend
// on etcd.
func (b border) admits(importer string) bool {
	if within(importer, "pd/client") && b.imported == "go.etcd.io/etcd" {
		return false
	}
	return withinAny(importer, b.only)
}

func toolOf(pkg string) (string, bool) {
	rest, ok := strings.CutPrefix(pkg, "tools/")
	name, _, _ := strings.Cut(rest, "/")
	return "tools/" + name, ok
}
