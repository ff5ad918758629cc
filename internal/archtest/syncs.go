package archtest

import (
	"fmt"
	"go/ast"
	"go/types"
	"slices"
)

// syncs lists every file of the product that syncs, with the number of places where it does so.
var syncs = map[string]int{
	"internal/disk/durable/durable.go":         2,
	"internal/security/access/file.go":         3,
	"internal/security/authority/authority.go": 5,
	"internal/security/authority/issue.go":     2,

	"kvnode/kept_logs.go":             1,
	"kvnode/localspace/boot.go":       1,
	"kvnode/localspace/records.go":    1,
	"kvnode/logplace_clone.go":        1,
	"kvnode/oldcopy_witness.go":       1,
	"kvnode/pdcopy/file.go":           3,
	"kvnode/quarantine/quarantine.go": 4,
	"kvnode/readiness.go":             2,
	"kvnode/replace_aside.go":         1,
	"kvnode/replace_dir.go":           6,
	"kvnode/replace_summary.go":       2,

	"kvnode/rocks/ballast.go":         1,
	"kvnode/rocks/damage_list.go":     1,
	"kvnode/rocks/engine.go":          2,
	"kvnode/rocks/import.go":          1,
	"kvnode/rocks/journal_archive.go": 2,
	"kvnode/rocks/manifest.go":        2,
	"kvnode/rocks/mark.go":            2,
	"kvnode/rocks/open.go":            2,
	"kvnode/rocks/options.go":         1,
	"kvnode/rocks/recycle.go":         1,
	"kvnode/rocks/wal/prefix.go":      1,

	"kvnode/segment/dir.go":        1,
	"kvnode/segment/missing.go":    1,
	"kvnode/segment/sync.go":       3,
	"kvnode/segment/unreadable.go": 2,

	"kvnode/store/damage_rebuild.go":   1,
	"kvnode/store/kept.go":             4,
	"kvnode/store/lifecycle_create.go": 1,
	"kvnode/store/lifecycle_resume.go": 2,
	"kvnode/store/lifecycle_stop.go":   3,
	"kvnode/store/logs.go":             1,
	"kvnode/store/logsyncer.go":        1,
	"kvnode/store/response_sync.go":    1,

	"pd/meta/etcd/alone.go":      3,
	"pd/meta/etcd/bootstrap.go":  1,
	"pd/meta/etcd/datadir.go":    3,
	"pd/meta/etcd/outdated.go":   2,
	"pd/meta/etcd/relocation.go": 4,
	"pd/protection_roles.go":     1,

	"tools/miructl/backup/directory.go":  4,
	"tools/miructl/bundle/adopt.go":      3,
	"tools/miructl/bundle/backup_key.go": 1,
	"tools/miructl/bundle/dir.go":        1,
	"tools/miructl/bundle/dir_write.go":  2,
	"tools/miructl/bundle/former.go":     2,
	"tools/miructl/bundle/handover.go":   1,
	"tools/miructl/bundle/install.go":    1,
	"tools/miructl/bundle/state.go":      1,
	"tools/miructl/bundle/target.go":     3,
	"tools/miructl/etcdmove/export.go":   2,
}

// Syncs finds files that have gained or lost a sync. Ordinary tests notice neither, because they lose no page cache.
func Syncs(packages []Package) []Violation {
	var found []Violation
	for _, f := range written(packages) {
		if f.forTests() || (within(f.Name, "tools") && !within(f.Name, "tools/miructl")) {
			continue
		}
		n := 0
		for node := range ast.Preorder(f.AST) {
			if isSync(node) {
				n++
			}
		}
		if n != syncs[f.Name] {
			found = append(found, Violation{f.Name, fmt.Sprintf("syncs in %d places, not %d: test a new sync with internal/testutil/fsynctest, "+
				"make sure that no guarantee rests on a removed one, and update internal/archtest/syncs.go", n, syncs[f.Name])})
		}
	}
	return found
}

// isSync recognizes a call that syncs, a commit to an engine that always syncs, and a use of RocksDB's options for a
// synced write.
func isSync(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.CallExpr:
		fn, ok := n.Fun.(*ast.SelectorExpr)
		if !ok {
			return false
		}
		if pkg, ok := fn.X.(*ast.Ident); ok && pkg.Name == "durable" {
			return slices.Contains([]string{"WriteFile", "MkdirAll", "SyncDir", "SyncParents"}, fn.Sel.Name)
		}
		if fn.Sel.Name == "Commit" && len(n.Args) == 2 {
			return types.ExprString(n.Args[1]) == "true"
		}
		return slices.Contains([]string{"Sync", "Fsync", "Fdatasync", "Msync", "Syncfs", "FlushWAL", "SetSync"}, fn.Sel.Name)
	case *ast.SelectorExpr:
		owner, ok := n.X.(*ast.SelectorExpr)
		return ok && owner.Sel.Name == "options" && n.Sel.Name == "sync"
	}
	return false
}
