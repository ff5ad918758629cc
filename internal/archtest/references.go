package archtest

import (
	"go/ast"
	"path"
	"regexp"
)

// These patterns match the numbers by which comments cite design rules, such as R1, R29a or S1, and pitfalls of
// etcd-raft, such as P-4. The letter tells which page under docs/internals defines a number: R and P are in
// recovery.md, S in split.md, L in levels.md, T and X in transactions.md, F in watch.md, B in backup.md and C in
// collections.md.
var (
	reference  = regexp.MustCompile(`\b([BCFGRLSTX][1-9]\d?a?|P-[1-9]\d?)\b`)
	definition = regexp.MustCompile(`(?m)^(?:#+|-) ([BCFGRLSTX]\d+a?|P-\d+):`)
)

// Numbers returns the rule numbers, such as R1 or P-4, that a documentation page defines. A definition is a heading
// or list item that starts with the number and a colon.
func Numbers(page string) map[string]bool {
	known := map[string]bool{}
	for _, m := range definition.FindAllStringSubmatch(page, -1) {
		known[m[1]] = true
	}
	return known
}

// References returns a check of the rule numbers in comments, such as R1 or P-4. The check reports each number that
// is not in the given set.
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
