// Package invariant stops the process when something that must hold does not.
//
// A store with a broken invariant must not answer: a crash is a fault that the
// others survive, a wrong answer is not.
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
