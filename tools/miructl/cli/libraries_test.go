package cli

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// A command that selects, copies or compares keys can lose a namespace's libraries, which are one key too (X55).
func TestEachCommandOnKeysHasADecisionAboutLibraries(t *testing.T) {
	guide, err := os.ReadFile("../../../docs/guides/scripts.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(guide), "### Libraries in backups and moves")
	section, _, _ = strings.Cut(section, "\n#")
	// These commands touch no keys, or only those that the user names. etcd has no libraries.
	unaffected := map[string]string{
		"backup": "forget keygen ls retention", "export": "etcd", "import": "etcd", "kv": "cas del get put txn", "standby": "",
		"namespace": "create isolate jump ls set show",
	}
	for _, group := range newRoot(new(bool), nil).Commands() {
		names, hasKeys := unaffected[group.Name()]
		for _, command := range group.Commands() {
			name := group.Name() + " " + command.Name()
			if hasKeys && !slices.Contains(strings.Fields(names), command.Name()) && !strings.Contains(section, "`"+name+"`") {
				t.Errorf("docs/guides/scripts.md does not say what %s does with libraries of functions", name)
			}
		}
	}
}
