// Package invariant provides assertions that stop the process when they fail.
//
// A store with a broken invariant must not answer requests. The cluster tolerates a store that crashes, but not one
// that gives wrong answers.
package invariant

import "fmt"

// True panics with the formatted message if ok is false.
func True(ok bool, format string, args ...any) {
	if !ok {
		panic("broken invariant: " + fmt.Sprintf(format, args...))
	}
}

// NoError panics if err is not nil.
func NoError(err error, doing string) {
	if err != nil {
		panic("broken invariant: " + doing + ": " + err.Error())
	}
}
