package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// The tests named TestReference... generate pages of docs/reference. make lint compares the pages,
// and make reference writes them.

// referencePage is a page that is being generated.
type referencePage struct{ strings.Builder }

func newReferencePage(title, source, introduction string) *referencePage {
	p := &referencePage{}
	fmt.Fprintf(p, "# %s\n\n<!-- Made from %s by \"make reference\". Do not edit. -->\n\n%s\n", title, source, introduction)
	return p
}

// paragraph adds a block of Markdown, unless it is empty.
func (p *referencePage) paragraph(text string) {
	if text != "" {
		fmt.Fprintf(p, "\n%s\n", text)
	}
}

func (p *referencePage) table(columns ...string) {
	p.WriteString("\n")
	p.row(columns...)
	p.WriteString(strings.Repeat("|---", len(columns)) + "|\n")
}

func (p *referencePage) row(cells ...string) { fmt.Fprintf(p, "| %s |\n", strings.Join(cells, " | ")) }

// check compares the page with its file, or writes the file if E2E_UPDATE is set.
func (p *referencePage) check(t *testing.T, name string) {
	t.Helper()
	file := "../../../docs/reference/" + name
	if os.Getenv("E2E_UPDATE") != "" {
		if err := os.WriteFile(file, []byte(p.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	committed, err := os.ReadFile(file)
	if err == nil && string(committed) == p.String() {
		return
	}
	t.Errorf("docs/reference/%s is stale: run make reference", name)
	old, current := strings.Split(string(committed), "\n"), strings.Split(p.String(), "\n")
	for _, line := range old {
		if !slices.Contains(current, line) {
			t.Log("-", line)
		}
	}
	for _, line := range current {
		if !slices.Contains(old, line) {
			t.Log("+", line)
		}
	}
}

// markdownText turns plain text into one line of Markdown that shows the same characters.
func markdownText(text string) string {
	escape := strings.NewReplacer("|", `\|`, "<", `\<`, "*", `\*`, "$", `\$`)
	return escape.Replace(strings.Join(strings.Fields(text), " "))
}

func markdownCode(text string) string {
	if text == "" {
		return ""
	}
	return "`" + text + "`"
}
