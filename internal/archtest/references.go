package archtest

import (
	"go/ast"
	"path"
	"regexp"
)

// Comments name the rules of recovery (R1, R29a, S1) and the pitfalls of etcd-raft
// (P-4) by number. The pages under docs/internals state them: recovery.md (R, P), split.md (S),
// levels.md (L), transactions.md (T, X), watch.md (F), backup.md (B) and collections.md (C).
var (
	reference  = regexp.MustCompile(`\b([BCFRLSTX][1-9]\d?a?|P-[1-9]\d?)\b`)
	definition = regexp.MustCompile(`(?m)^(?:#+|-) ([BCFRLSTX]\d+a?|P-\d+):`)
)

// Numbers lists the rules and pitfalls that a page explains: those whose number
// begins a heading or a list item, followed by a colon.
func Numbers(page string) map[string]bool {
	known := map[string]bool{}
	for _, m := range definition.FindAllStringSubmatch(page, -1) {
		known[m[1]] = true
	}
	return known
}

// References returns a check that finds comments which cite an unknown rule or pitfall number.
func References(known map[string]bool) func(packages []Package) []Violation {
	return func(packages []Package) []Violation {
		var found []Violation
		for _, f := range written(packages) {
			for _, group := range f.AST.Comments {
				found = append(found, f.unexplained(group, known)...)
			}
		}
		return found
	}
}

func (f *File) unexplained(group *ast.CommentGroup, known map[string]bool) []Violation {
	var found []Violation
	for _, c := range group.List {
		for _, number := range reference.FindAllString(c.Text, -1) {
			if !known[number] && !within(path.Dir(f.Name), "internal/archtest") {
				found = append(found, Violation{f.at(c), "names " + number + ", which no page in docs/internals explains"})
			}
		}
	}
	return found
}
