package archtest

import (
	"fmt"
	"go/ast"
	"slices"
	"strings"
)

const (
	// The maximum lengths of a file and of a function, in tests too. Longer code usually holds more than one idea.
	maxFileLines     = 450
	maxFunctionLines = 90
	// maxMainLines limits the length of a file that contains func main. Such a file should only wire components
	// together.
	maxMainLines = 60
)

var vagueNames = []string{"util", "utils", "common", "helper", "helpers", "misc", "pkg", "shared", "base"}

// PackageComments finds packages without a package comment.
func PackageComments(packages []Package) []Violation {
	var found []Violation
	for _, p := range packages {
		documented := func(f *File) bool { return f.AST.Doc != nil }
		source := p.source()
		if len(source) == 0 {
			source = p.Files // the package has only test files
		}
		if !slices.ContainsFunc(source, documented) {
			found = append(found, Violation{p.Path, "has no package comment: say what lives here, who owns what, and what it must not import"})
		}
	}
	return found
}

// Names finds packages whose name says nothing.
func Names(packages []Package) []Violation {
	var found []Violation
	for _, p := range packages {
		for _, part := range strings.Split(p.Path, "/") {
			if slices.Contains(vagueNames, part) {
				found = append(found, Violation{p.Path, fmt.Sprintf("%q says nothing: name what it holds", part)})
			}
		}
	}
	return found
}

// Sizes finds files and functions that exceed their line limits.
func Sizes(packages []Package) []Violation {
	var found []Violation
	for _, f := range written(packages) {
		if f.Lines > maxFileLines {
			found = append(found, Violation{f.Name, fmt.Sprintf("has %d lines, more than %d: part its ideas", f.Lines, maxFileLines)})
		}
		for _, fn := range functions(f) {
			first, last := f.fset.Position(fn.Pos()).Line, f.fset.Position(fn.End()).Line
			if lines := last - first + 1; lines > maxFunctionLines {
				found = append(found, Violation{f.at(fn), fmt.Sprintf("%s has %d lines, more than %d", fn.Name.Name, lines, maxFunctionLines)})
			}
		}
	}
	return found
}

// Mains finds init functions, which are forbidden. It also reports each file with a main function if that file is too
// long.
func Mains(packages []Package) []Violation {
	var found []Violation
	for _, f := range written(packages) {
		for _, fn := range functions(f) {
			if fn.Recv != nil || f.Test {
				continue
			}
			switch {
			case fn.Name.Name == "init":
				found = append(found, Violation{f.at(fn), "has an init function: nothing happens before main"})
			case fn.Name.Name == "main" && f.Lines > maxMainLines:
				found = append(found, Violation{f.Name, fmt.Sprintf("has %d lines, more than %d: main only wires", f.Lines, maxMainLines)})
			}
		}
	}
	return found
}

// written lists the files that are not generated.
func written(packages []Package) []*File {
	var files []*File
	for _, p := range packages {
		for _, f := range p.Files {
			if !f.Generated {
				files = append(files, f)
			}
		}
	}
	return files
}

func functions(f *File) []*ast.FuncDecl {
	var fns []*ast.FuncDecl
	for _, d := range f.AST.Decls {
		if fn, ok := d.(*ast.FuncDecl); ok {
			fns = append(fns, fn)
		}
	}
	return fns
}
