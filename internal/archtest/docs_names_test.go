package archtest

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	sourcePath = regexp.MustCompile(`^(deploy|internal|kvnode|pd|proto|router|scripts|shard|tools)/[\w./-]*$`)
	testName   = regexp.MustCompile(`^(Test|Benchmark|Fuzz)[A-Z]\w*$`)
	testFunc   = regexp.MustCompile(`(?m)^func ((?:Test|Benchmark|Fuzz)\w+)\(`)
)

// missingNames lists the source paths and tests that a page names in backquotes
// and that do not exist. It skips patterns such as `pd/*` and `TestEndToEnd...`.
func (r repository) missingNames() (missing []string) {
	tests := map[string]bool{}
	for name, text := range r {
		if strings.HasSuffix(name, "_test.go") {
			for _, m := range testFunc.FindAllStringSubmatch(text, -1) {
				tests[m[1]] = true
			}
		}
	}
	for page, text := range r {
		if path.Ext(page) != ".md" {
			continue
		}
		for _, m := range inlineCode.FindAllStringSubmatch(text, -1) {
			name := m[1]
			if sourcePath.MatchString(name) && !r.resolves(path.Clean(name)) || testName.MatchString(name) && !tests[name] {
				missing = append(missing, page+": "+name)
			}
		}
	}
	slices.Sort(missing)
	return missing
}

func TestFilesAndTestsNamedInDocsExist(t *testing.T) {
	for _, name := range readRepository(t, os.DirFS("../..")).missingNames() {
		t.Errorf("%s does not exist: update the page", name)
	}
}

func TestPlantedMissingNamesAreFound(t *testing.T) {
	got := repository{
		"a.md":         "`pd/a_test.go`, `pd/b.go`, `pd/*`, `TestA`, `TestB`, `TestC...`",
		"pd/a_test.go": "func TestA(t *testing.T) {}\n// func TestB(",
	}.missingNames()
	if want := []string{"a.md: TestB", "a.md: pd/b.go"}; !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}
