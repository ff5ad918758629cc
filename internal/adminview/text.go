package adminview

import "strings"

// enumText turns the name of an enum value into words: REPLICA_STATE_NEEDS_SNAPSHOT becomes "needs snapshot".
func enumText(name, prefix string) string {
	text := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, prefix), "_", " "))
	if text == "unspecified" {
		return "none"
	}
	return text
}

// list replaces nil by an empty list, so that JSON has [] and not null.
func list(words []string) []string { return append([]string{}, words...) }
