package archtest

import (
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

const (
	index          = "docs/README.md"
	internalsIndex = "docs/internals/README.md"
)

// unlistedPages returns the pages of the manual that neither index links to.
func (r repository) unlistedPages() (unlisted []string) {
	listed := map[string]bool{index: true}
	for _, target := range slices.Concat(r.links(index), r.links(internalsIndex)) {
		page, _, _ := strings.Cut(target, "#")
		listed[page] = true
	}
	for name := range r {
		inManual, _ := path.Match("docs/*/*.md", name)
		if inManual && !listed[name] {
			unlisted = append(unlisted, name)
		}
	}
	slices.Sort(unlisted)
	return unlisted
}

func TestDocIndexListsEveryPage(t *testing.T) {
	for _, page := range readRepository(t, os.DirFS("../..")).unlistedPages() {
		t.Errorf("add %s to %s or %s", page, index, internalsIndex)
	}
}

func TestPlantedUnlistedDocIsFound(t *testing.T) {
	got := repository{index: "[a](start/a.md#top)", "docs/start/a.md": "[b](b.md)", "docs/start/b.md": ""}.unlistedPages()
	if want := []string{"docs/start/b.md"}; !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}
