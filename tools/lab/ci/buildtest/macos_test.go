package buildtest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
)

// Checking the types of all sources takes seconds, and compiling them for another system takes minutes.
// Only make release finds what the assembler or the linker refuses.
func TestTheClientsTypeCheckForMacOS(t *testing.T) {
	slowtest.Skip(t)
	list := exec.Command("go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,Standard", "./tools/miructl", "./router/client", "./router/coord")
	list.Dir, list.Stderr = "../../../..", t.Output()
	list.Env = append(list.Environ(), "GOOS=darwin", "GOARCH=arm64", "CGO_ENABLED=0")
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	positions, checked := token.NewFileSet(), packages{}
	for listed := json.NewDecoder(bytes.NewReader(out)); listed.More(); {
		var p struct {
			ImportPath, Dir string
			GoFiles         []string
			Standard        bool
		}
		if err := listed.Decode(&p); err != nil {
			t.Fatal(err)
		}
		os.ReadDir(p.Dir) // so that a new file outdates this test's cached result
		files := make([]*ast.File, len(p.GoFiles))
		for i, name := range p.GoFiles {
			if files[i], err = parser.ParseFile(positions, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution); err != nil {
				t.Fatal(err)
			}
		}
		config := types.Config{Importer: checked, IgnoreFuncBodies: p.Standard, Error: func(err error) { t.Error(err) }}
		checked[p.ImportPath], _ = config.Check(p.ImportPath, positions, files, nil)
	}
}

type packages map[string]*types.Package

func (p packages) Import(path string) (*types.Package, error) {
	if path == "unsafe" {
		return types.Unsafe, nil
	}
	return cmp.Or(p[path], p["vendor/"+path]), nil
}
