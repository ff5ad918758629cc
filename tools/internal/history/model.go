package history

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// Call is a kind of operation on a key. A test uses each key either as a plain value or as a counter. A counter gets
// only Increment, Read and Take (read and delete). A plain value never gets Increment.
type Call int

const (
	Read      Call = iota
	Put            // put without a condition
	Create         // put if the key is absent
	Replace        // put if the key is present
	Swap           // put if the key holds Input.From
	Exchange       // put, and return the previous value
	Delete         // delete, and report whether the key existed
	Take           // delete, and return the previous value
	Increment      // add to the value, and return the sum
)

func (c Call) String() string {
	return [...]string{"read", "put", "create", "replace", "swap", "exchange", "delete", "take", "increment"}[c]
}

// Input is what a caller asked for.
type Input struct {
	Call   Call
	Key    string
	Client string // the name of the client that made the call; ignored by the model
	From   int64  // the value that a Swap expects
	// Version is the key's version at the time when the client read the expected value, Input.From. Some clients
	// implement compare-and-swap by comparing this version instead of the value. The effect is the same, provided
	// that no value is written twice.
	Version uint64
	Value   int64 // the value to write, or the amount that an Increment adds
}

// Output is the result that the caller received.
type Output struct {
	Unknown bool // the call may or may not have taken effect
	// Held depends on the call. For Read, Exchange, Delete and Take, it says whether the key existed. For a
	// conditional put, it says whether the condition was met. For Put and Increment it is always true.
	Held    bool
	Value   int64  // the value that was read or replaced, or the result of an Increment
	Version uint64 // the key's version after the call, or 0 if the response has none
}

type state struct {
	found bool
	value int64
	// version is the key's current version if "exact" is true. Otherwise the current version is unknown, but higher
	// than this number.
	version uint64
	exact   bool
}

func (s state) holding(value int64) state {
	return state{found: true, value: value, version: s.version}
}
func (s state) gone() state   { return state{version: s.version} }
func (s state) shown() Output { return Output{Held: s.found, Value: s.value} }

// model describes how one key behaves. A write with an unknown outcome is recorded as a call that never ends, so it may
// take effect at any later time, even after the last read.
func model() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return state{} },
		Step: func(s, in, out any) (bool, any) { return step(s.(state), in.(Input), out.(Output)) },
		DescribeOperation: func(in, out any) string {
			return fmt.Sprintf("%+v -> %+v", in, out)
		},
	}
}

func step(s state, in Input, out Output) (bool, state) {
	next, told := apply(s, in)
	if out.Unknown {
		return true, next
	}
	if out.Held != told.Held || out.Value != told.Value {
		return false, next
	}
	return next.shows(out.Version)
}

// Apply computes what the operation "in" would do to a key. It is for test clients that carry out an operation by
// reading the key and then writing it.
//
// "before" is what the client has read. "after" is what it should write, and has no version. "out" is the result that
// it should report.
func Apply(before Output, in Input) (after, out Output) {
	next, out := apply(state{found: before.Held, value: before.Value}, in)
	return next.shown(), out
}

// apply returns the key's state after a call, and the call's output. The output has no version.
func apply(s state, in Input) (state, Output) {
	done := Output{Held: true}
	switch in.Call {
	case Read:
		return s, s.shown()
	case Put:
		return s.holding(in.Value), done
	case Exchange:
		return s.holding(in.Value), s.shown()
	case Delete:
		return s.gone(), Output{Held: s.found}
	case Take:
		return s.gone(), s.shown()
	case Increment:
		sum := s.value + in.Value
		return s.holding(sum), Output{Held: true, Value: sum}
	case Create, Replace, Swap: // the conditional puts are handled below
	}
	if !holds(s, in) {
		return s, Output{}
	}
	return s.holding(in.Value), done
}

func holds(s state, in Input) bool {
	switch in.Call {
	case Create:
		return !s.found
	case Replace:
		return s.found
	default:
		return s.found && s.value == in.From
	}
}

// The method "shows" reports whether the version in a response is consistent with the key's state s. It also returns
// s updated with that version. Version 0 stands for a response without a version, and is always consistent.
func (s state) shows(version uint64) (bool, state) {
	switch {
	case version == 0:
		return true, s
	case !s.found:
		return false, s
	case s.exact:
		return version == s.version, s
	}
	return version > s.version, state{found: true, value: s.value, version: version, exact: true}
}
