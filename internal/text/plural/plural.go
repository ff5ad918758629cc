// Package plural writes counts and lists in correct English. It has no state and imports
// no other package of the project.
package plural

import (
	"fmt"
	"strings"
)

type integer interface {
	~int | ~int32 | ~int64 | ~uint32 | ~uint64
}

// Of writes a count with a regular noun: "1 store", "3 stores".
func Of[N integer](n N, noun string) string { return Choose(n, noun, noun+"s") }

// Choose writes a count with the words that agree with it: "1 shard has",
// "3 shards have".
func Choose[N integer](n N, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// List joins a few names, and counts the rest: "a and b", "a, b, c, d and 7 more".
func List(names []string) string {
	const maxWords = 5
	if len(names) > maxWords {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxWords-1], ", "), len(names)-maxWords+1)
	}
	if last := len(names) - 1; last > 0 {
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return strings.Join(names, "")
}
