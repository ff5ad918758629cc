package resp

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

const referencePage = "../../../../docs/reference/redis.md"

func TestDocsMatchTheCommandTable(t *testing.T) {
	text, _, _ := strings.Cut(readText(t, referencePage), "\n## Absent commands\n")
	said := map[string]string{}
	say := func(names, state string) {
		for _, m := range regexp.MustCompile("`([A-Z_-]+)`").FindAllStringSubmatch(names, -1) {
			name := strings.ToLower(m[1])
			if said[name] != "" {
				t.Errorf("%s stands there twice", name)
			}
			said[name] = state
		}
	}
	for _, m := range regexp.MustCompile("(?m)^\\| ((?:`[A-Z_-]+`,? )+)\\| (\\w+) \\| (.*) ?\\|$").FindAllStringSubmatch(text, -1) {
		names, state, how := m[1], m[2], strings.TrimSpace(m[3])
		say(names, state)
		if state != "same" && how == "" {
			t.Errorf("the row of %s says %s, but not how or why", names, state)
		}
	}
	for _, paragraph := range regexp.MustCompile(`(?m)^Same: (.+\n)+`).FindAllString(text, -1) {
		say(paragraph, "same")
	}
	served := newTable()
	for name, state := range said {
		switch _, ok := served.byName[name]; {
		case state != "same" && state != "limited" && state != "different":
			t.Errorf("%s is said to be %q", name, state)
		case !ok:
			t.Errorf("%s is said to be %s, but is not served", name, state)
		}
	}
	for _, name := range served.names {
		if said[name] == "" {
			t.Errorf("docs/reference/redis.md does not speak of %s", strings.ToUpper(name))
		}
	}
}

func TestDocsListEveryAbsentCommand(t *testing.T) {
	_, known, _ := strings.Cut(readText(t, "testdata/commands.txt"), "\n")
	served := newTable()
	absent := slices.DeleteFunc(strings.Fields(known), func(name string) bool {
		parent, _, isSub := strings.Cut(name, "|")
		top := served.byName[parent]
		return served.named([]byte(name)) != nil || (isSub && (top == nil || top.subs == nil)) // the parent's entry covers those
	})
	_, section, _ := strings.Cut(readText(t, referencePage), "\n## Absent commands\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, row := range regexp.MustCompile("(?m)^\\| (?:`([A-Z]+)`: )?(`[^|]+`) \\|").FindAllStringSubmatch(section, -1) {
		for word := range strings.SplitSeq(row[2], ", ") {
			name := strings.ToLower(strings.TrimPrefix(row[1]+"|"+strings.Trim(word, "`"), "|"))
			if !slices.Contains(absent, name) {
				t.Errorf("%s is listed as absent, but is served, unknown or listed twice", name)
			}
			absent = slices.DeleteFunc(absent, func(other string) bool { return other == name })
		}
	}
	if len(absent) > 0 {
		t.Errorf("docs/reference/redis.md does not list these as absent: %v", absent)
	}
}

// An import compares this list with the commands that the clients of its source have called.
func TestTheImporterListsTheServedCommands(t *testing.T) {
	const path = "../../../../tools/miructl/importer/redis_commands.txt"
	var lines []string
	for _, cmd := range newTable().rows {
		if !cmd.fails {
			lines = append(lines, cmd.Name+"\n")
		}
	}
	for name := range clusterSubcommands {
		lines = append(lines, "cluster|"+name+"\n")
	}
	slices.Sort(lines)
	want := strings.Join(lines, "")
	if os.Getenv("E2E_UPDATE") != "" {
		os.WriteFile(path, []byte(want), 0o644)
	}
	if readText(t, path) != want {
		t.Errorf("%s differs from the command table: run make reference", path)
	}
}
