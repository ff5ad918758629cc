package archtest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Package is one directory of Go source.
type Package struct {
	Path  string // relative to the module's root, such as "shard/engine"
	Files []*File
}

// File is one parsed Go source file. Files are parsed even if build constraints exclude them.
type File struct {
	Name      string // the file's path, relative to the module's root
	Test      bool
	Generated bool
	Lines     int
	AST       *ast.File
	fset      *token.FileSet
}

// Violation says where a rule is broken, and how.
type Violation struct{ Where, What string }

func (v Violation) String() string { return v.Where + ": " + v.What }

// Load parses the Go files of the module in the given directory. It skips nested modules, test data and hidden
// directories.
func Load(root string) ([]Package, error) {
	var packages []Package
	err := filepath.WalkDir(root, func(dir string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		if (dir != root && foreign(dir, entry.Name())) || dir == filepath.Join(root, "dist") {
			return filepath.SkipDir
		}
		p, err := loadPackage(root, dir)
		if err == nil && len(p.Files) > 0 {
			packages = append(packages, p)
		}
		return err
	})
	return packages, err
}

// foreign reports whether a directory lies outside of the module, by the rules
// that the go command follows.
func foreign(dir, name string) bool {
	if name == "testdata" || name == "vendor" || name[0] == '.' || name[0] == '_' {
		return true
	}
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

func loadPackage(root, dir string) (Package, error) {
	rel, err := filepath.Rel(root, dir)
	if err != nil {
		return Package{}, err
	}
	p := Package{Path: filepath.ToSlash(rel)}
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return Package{}, err
	}
	for _, name := range names {
		source, err := os.ReadFile(name)
		if err != nil {
			return Package{}, err
		}
		f, err := parse(path.Join(p.Path, filepath.Base(name)), source)
		if err != nil {
			return Package{}, err
		}
		p.Files = append(p.Files, f)
	}
	return p, nil
}

func parse(name string, source []byte) (*File, error) {
	fset := token.NewFileSet()
	tree, err := parser.ParseFile(fset, name, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, fmt.Errorf("parse: %w", err)
	}
	return &File{
		Name:      name,
		Test:      strings.HasSuffix(name, "_test.go"),
		Generated: ast.IsGenerated(tree),
		Lines:     fset.File(tree.Pos()).LineCount(),
		AST:       tree,
		fset:      fset,
	}, nil
}

// imports lists the file's imports. The paths of this module's packages are relative to the module's root.
func (f *File) imports() []string {
	var paths []string
	for _, spec := range f.AST.Imports {
		p, _ := strconv.Unquote(spec.Path.Value)
		paths = append(paths, strings.TrimPrefix(p, module))
	}
	return paths
}

// ours reports whether a path from File.imports belongs to this module.
func ours(imported string) bool { return layerOf(imported) >= 0 }

// forTests reports whether only tests run the file.
func (f *File) forTests() bool { return f.Test || suite(path.Dir(f.Name)) }

// suite reports whether a package is a test helper, which is the case if its name ends in "test".
func suite(pkg string) bool { return strings.HasSuffix(pkg, "test") }

// source lists the files that are built into a binary.
func (p Package) source() []*File {
	return slices.DeleteFunc(slices.Clone(p.Files), func(f *File) bool { return f.Test })
}

func (f *File) at(n ast.Node) string {
	return fmt.Sprintf("%s:%d", f.Name, f.fset.Position(n.Pos()).Line)
}

// within reports whether the first package is the second package or one of its subpackages.
func within(pkg, top string) bool { return pkg == top || strings.HasPrefix(pkg, top+"/") }

func withinAny(pkg string, tops []string) bool {
	return slices.ContainsFunc(tops, func(top string) bool { return within(pkg, top) })
}
