package archtest

import (
	"fmt"
	"go/ast"
	"slices"
)

// privateParsers lists the parsing functions that only internal/text/input may call. Each value says what other
// packages should use instead.
var privateParsers = map[string]string{
	"humanize.ParseBytes":    "input.Size, or a flag that shows `bytes`",
	"humanize.ParseBigBytes": "input.Size",
	"humanize.ParseSI":       "input.Size",
	"os.Expand":              "input.Path",
	"os.ExpandEnv":           "input.Path",
	"yaml.NewDecoder":        "input.YAML",
	"yaml.Unmarshal":         "input.YAML",
}

// applyReaders lists the functions that install the shared flag parsers ("readers") of internal/text/input. Each
// package that defines CLI commands must call one of them.
var applyReaders = []string{"input.Command", "input.Flags", "cmdline.Run"}

// ownOutput is exempt from the rule that all parsing goes through internal/text/input. The file parses no user input.
// It only converts miructl's own JSON output to YAML.
const ownOutput = "tools/miructl/cli/output.go"

// editor names a package that may use the YAML library directly instead of internal/text/input. That package needs
// the syntax tree, to edit a file without losing its comments.
const editor = "tools/miructl/yamledit"

// Readers finds code that parses user input, such as sizes, paths or YAML, without the shared parsers of
// internal/text/input.
func Readers(packages []Package) []Violation {
	var found []Violation
	for _, p := range packages {
		var hasCommands, hasReaders bool
		for _, f := range p.source() {
			if p.Path == "internal/text/input" || p.Path == editor || f.Name == ownOutput {
				continue
			}
			hasCommands = hasCommands || slices.Contains(f.imports(), "github.com/spf13/cobra")
			for n := range ast.Preorder(f.AST) {
				name := qualifiedName(n)
				hasReaders = hasReaders || slices.Contains(applyReaders, name)
				if better, ok := privateParsers[name]; ok {
					found = append(found, Violation{f.at(n), fmt.Sprintf("calls %s: use %s", name, better)})
				}
			}
		}
		if hasCommands && !hasReaders {
			found = append(found, Violation{p.Path, "has commands whose flags lack the shared readers: pass the root to input.Command"})
		}
	}
	return found
}

// qualifiedName returns the text of an expression of the form package.Name, or "" for any other node.
func qualifiedName(n ast.Node) string {
	if selector, ok := n.(*ast.SelectorExpr); ok {
		if pkg, ok := selector.X.(*ast.Ident); ok {
			return pkg.Name + "." + selector.Sel.Name
		}
	}
	return ""
}
