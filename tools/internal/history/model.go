package history

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// Call is a kind of operation. Registers are put, read, conditionally changed and deleted. Counters are incremented,
// read, and deleted with Take.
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
	Client string // ignored by the model
	From   int64  // the value that a Swap expects
	// Version is the version at which the key held the value in the field From. Some clients make a Swap compare the
	// version instead of the value, which is equivalent as long as no value is written twice.
	Version uint64
	Value   int64 // the value to write, or the amount that an Increment adds
}

// Output is the result that the caller received.
type Output struct {
	Unknown bool   // the call may or may not have taken effect
	Held    bool   // the key existed, or the write's condition held, or the write had no condition
	Value   int64  // the value that was read or replaced, or the result of an Increment
	Version uint64 // the key's version after the call, or 0 if the response has none
}

// state is the model's state of one key.
type state struct {
	found bool
	value int64
	// version is the version of the current value, if the field exact is set. Otherwise no response has shown the
	// current version yet, and all that is known is that it is higher than this number.
	version uint64
	exact   bool
}

func (s state) holding(value int64) state {
	return state{found: true, value: value, version: s.version}
}
func (s state) gone() state   { return state{version: s.version} }
func (s state) shown() Output { return Output{Held: s.found, Value: s.value} }

// model is the sequential specification of a key. A write with an unknown outcome never
// returns: it may take effect at any later time, even after the last read.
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

// Apply computes the effect and the output of a call, for a client that emulates the call with a read and a write.
// The first argument is what a read of the key returns before the call. The first result is what a read returns
// afterwards, without a version.
func Apply(before Output, in Input) (after, out Output) {
	next, out := apply(state{found: before.Held, value: before.Value}, in)
	return next.shown(), out
}

// apply returns a call's effect on a key and its output, without the version.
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

// holds reports whether the condition of a put is met.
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

// shows reports whether the version in a response is possible in this state, and returns the state with that
// version known. Zero means that the response had no version.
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
