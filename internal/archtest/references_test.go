package archtest

import (
	"os"
	"path/filepath"
	"testing"
)

func TestEveryRuleCitedInACommentIsDocumented(t *testing.T) {
	var pages []byte
	names, err := filepath.Glob("../../docs/internals/*.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		page, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, page...)
	}
	packages, err := loadModule()
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range References(Numbers(string(pages)))(packages) {
		t.Error(v)
	}
}

func TestHeadingsAndListItemsDefineRuleNumbers(t *testing.T) {
	known := Numbers("R9: in the text\n## R1: Unlike R3\n### R29a: y\n## R21 is discussed\n- P-4: z, not P-5\n")
	for number, want := range map[string]bool{
		"R1": true, "R29a": true, "P-4": true,
		"R9": false, "R3": false, "R21": false, "R29": false, "P-5": false,
	} {
		if known[number] != want {
			t.Errorf("%s is explained: %v", number, known[number])
		}
	}
}

func TestPlantedDanglingReferenceIsFound(t *testing.T) {
	rule := References(map[string]bool{"R1": true, "P-4": true})
	for comment, want := range map[string]int{"R1 and P-4": 0, "R2": 1, "S4": 1, "X3 and B2": 2, "P-9 and R29a": 2} {
		found := rule(plant(t, "pd/a_test.go", "package pd\n\n// F holds to "+comment+".\nfunc F() {}"))
		if len(found) != want {
			t.Errorf("%s: %v", comment, found)
		}
	}
}
