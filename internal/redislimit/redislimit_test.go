package redislimit

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Package resp provokes each limit. This test also covers new refusals, and those that take too much data to provoke.
func TestEveryRefusalForSizeInTheSourcesIsRecognized(t *testing.T) {
	refusal := regexp.MustCompile(`(?:tooLarge\(|\.exceeds\(|REASON_TOO_LARGE,|err\w*Too(?:Large|Big)\w* += (?:fmt.Sprintf\()?)\s*"(?:ERR )?([^"%][^"]*)"`)
	verb := regexp.MustCompile(`%[dsv]`)
	found := 0
	for _, dir := range []string{"shard/collection", "router/internal/redis/*", "router/routing/transact"} {
		files, _ := filepath.Glob("../../" + dir + "/*.go")
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			source, _ := os.ReadFile(file)
			for _, match := range refusal.FindAllStringSubmatch(string(source), -1) {
				found++
				if limit := Of("ERR " + verb.ReplaceAllString(strings.ReplaceAll(match[1], "'%s'", "'get'"), "1")); limit == "" || limit == Other {
					t.Errorf("%s: add %q to a row of this package", file, match[1])
				}
			}
		}
	}
	if found < 20 {
		t.Errorf("found only %d refusals: has the way to write them changed?", found)
	}
}

func TestTheManualExplainsEachLimit(t *testing.T) {
	page, _ := os.ReadFile("../../docs/operations/troubleshooting.md")
	for _, limit := range All() {
		if !strings.Contains(string(page), "\n| `"+string(limit)+"` |") {
			t.Errorf("troubleshooting.md lacks %s", limit)
		}
	}
}
