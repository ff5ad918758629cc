// Package plural writes counts in correct English. It has no state and imports
// no other package of the project.
package plural

import "fmt"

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
