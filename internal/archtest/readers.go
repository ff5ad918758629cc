package archtest

import (
	"fmt"
	"go/ast"
	"slices"
)

// privateParsers maps the calls that only internal/text/input may make to their replacements.
var privateParsers = map[string]string{
	"humanize.ParseBytes":    "input.Size, or a flag that shows `bytes`",
	"humanize.ParseBigBytes": "input.Size",
	"humanize.ParseSI":       "input.Size",
	"os.Expand":              "input.Path",
	"os.ExpandEnv":           "input.Path",
	"yaml.NewDecoder":        "input.YAML",
	"yaml.Unmarshal":         "input.YAML",
}

// applyReaders are the calls that make flags use the parsers of internal/text/input. cmdline.Run counts because it
// calls input.Command, which the Readers rule verifies in package cmdline.
var applyReaders = []string{"input.Command", "input.Flags", "cmdline.Run"}

// ownOutput is a file that is exempt from the Readers rule. It parses only the JSON that it has just written, to
// print it as YAML.
const ownOutput = "tools/miructl/cli/output.go"

// editor is a package that may parse YAML itself. It needs the syntax trees to write files back with their comments.
const editor = "tools/miructl/yamledit"

// Readers finds code that reads users' input without internal/text/input.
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
