package sim

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// checkWithPorcupine checks that the operations on each key are linearizable. It uses only requests and responses,
// and neither versions nor the log. It returns the number of keys whose check ran out of time.
func (w *World) checkWithPorcupine(budget time.Duration) (undecided int) {
	byKey := map[string][]porcupine.Operation{}
	var names []string
	lossAllowed := w.checker.keysWithAllowedLoss()
	for _, o := range w.checker.operations {
		if lossAllowed[o.key] {
			continue
		}
		if o.outcome == refused || o.call != nil || o.kind == scan || isEtcdKey(o.key) || isExpiringKey(o.key) || (o.kind == get && o.outcome != answered) {
			continue
		}
		if byKey[o.key] == nil {
			names = append(names, o.key)
		}
		ended := int64(o.ended)
		if o.outcome != answered {
			ended = math.MaxInt64
		}
		byKey[o.key] = append(byKey[o.key], porcupine.Operation{
			ClientId: o.number, Input: o, Output: o, Call: int64(o.began), Return: ended,
		})
	}
	slices.Sort(names)
	for _, key := range names {
		switch porcupine.CheckOperationsTimeout(keyModel, byKey[key], budget) {
		case porcupine.Illegal:
			w.fail("key %q: porcupine finds no order of its %d operations", key, len(byKey[key]))
		case porcupine.Unknown:
			undecided++
		case porcupine.Ok:
		}
	}
	return undecided
}

// absent is the state of a key that has no record.
const absent = "\x00"

// keyModel is porcupine's model of one key. The model's state is the key's value.
var keyModel = porcupine.Model{
	Init:              func() any { return absent },
	Step:              func(state, in, _ any) (bool, any) { return in.(*operation).step(state.(string)) },
	DescribeOperation: func(in, _ any) string { return in.(*operation).String() },
}

// step applies the operation to a key's state. It reports whether the operation's response fits that state, and
// returns the next state.
func (o *operation) step(state string) (bool, any) {
	after, holds := state, o.holds(state)
	switch {
	case !holds:
	case o.kind == put:
		after = o.value()
	case o.kind == remove:
		after = absent
	case o.kind == increment:
		after = strconv.FormatInt(integer(state)+int64(o.number), 10)
	}
	if o.outcome != answered {
		return true, after
	}
	s := o.observed()
	switch {
	case o.kind == put && holds, o.kind == increment:
		return s.effect && s.value == after, after
	case o.kind == remove && holds && state != absent:
		return s.effect && s.value == state, after
	case s.absent:
		return !s.effect && state == absent, after
	}
	return !s.effect && s.value == state, after
}

func (o *operation) holds(state string) bool {
	switch {
	case o.guard == nil:
		return true
	case o.expect == "":
		return state == absent
	}
	return strings.Compare(state, o.expect) == 0
}
