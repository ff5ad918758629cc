package e2e

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strings"
	"testing"
)

const healthIntroduction = "`miructl cluster health -o json` gives these entries a `kind`, " +
	"and names their subject in `store`, `from_store`, `router` and `shard`.\n" +
	"Each has its cause in `what`, and any remedy in `todo`. [Monitoring](../operations/monitoring.md#cluster-health) shows how to use them."

func TestReferenceOfHealthIsCurrent(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "../../../proto/pdpb/findings.go", nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	page := newReferencePage("Kinds of health entries", "proto/pdpb/findings.go", healthIntroduction)
	page.paragraph("## Issues")
	page.paragraph("Health exits with 6 if an issue has a remedy or is an outage. Otherwise it says `not settled yet`, and exits with 0.")
	page.kinds(t, file, "Finding")
	page.paragraph("## Notes")
	page.paragraph("A note, in JSON one of the `notices`, leaves the cluster `healthy`.")
	page.kinds(t, file, "Notice")
	page.check(t, "health.md")
}

// kinds adds a table of the constants whose names have the prefix. A constant's comment is its meaning.
func (p *referencePage) kinds(t *testing.T, file *ast.File, prefix string) {
	p.table("kind", "meaning")
	for node := range ast.Preorder(file) {
		spec, ok := node.(*ast.ValueSpec)
		if !ok || !strings.HasPrefix(spec.Names[0].Name, prefix) {
			continue
		}
		name := spec.Names[0].Name
		meaning := markdownText(strings.TrimPrefix(spec.Doc.Text(), name+" means that ") + spec.Comment.Text())
		if meaning == "" {
			t.Errorf("%s needs a comment with its meaning", name)
		}
		p.row(markdownCode(strings.Trim(spec.Values[0].(*ast.BasicLit).Value, `"`)), strings.TrimSuffix(meaning, "."))
	}
}
