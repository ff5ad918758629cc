package archtest

import (
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// unknownErrors lists the texts that the headings of a page quote, and that the code lacks. The router's
// tests check those of etcd.
func (r repository) unknownErrors(page string) (unknown []string) {
	for _, title := range heading.FindAllString(r[page], -1) {
		for _, quote := range inlineCode.FindAllStringSubmatch(title, -1) {
			if !strings.HasPrefix(quote[1], "etcdserver: ") && !r.codeHas(strings.TrimPrefix(quote[1], "-")) {
				unknown = append(unknown, quote[1])
			}
		}
	}
	return unknown
}

func (r repository) codeHas(text string) bool {
	for name, code := range r {
		if path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go") && strings.Contains(code, text) {
			return true
		}
	}
	return false
}

func TestTheCommonErrorsAreQuotedAsTheyAre(t *testing.T) {
	r := readRepository(t, os.DirFS("../.."))
	// ConflictError is a class of the clients for Python and Node.js.
	if got := r.unknownErrors("docs/guides/questions.md"); !slices.Equal(got, []string{"ConflictError"}) {
		t.Errorf("no error has these texts: %q", got)
	}
	planted := repository{"a.md": "## `etcdserver: no leader`, `-BUSY` or `IDLE`", "a.go": `"BUSY"`}
	if got := planted.unknownErrors("a.md"); !slices.Equal(got, []string{"IDLE"}) {
		t.Errorf("found %q in a planted page", got)
	}
}
