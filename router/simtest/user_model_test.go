package simtest

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	null         = "nil"
	errNoSuchKey = "ERR no such key"
	// A user connects again after an unknown outcome, and after a failed WATCH.
	maxConnections = users*turnsPerUser + 2*maxLostPipelines
)

// operation is a command, a script or a transaction, which a single Redis runs in one step.
type operation struct {
	kind string
	// commands are sent, and steps are what they mean to [oneRedis].
	commands, steps [][]string
	// guarded is set for an EXEC after a WATCH.
	guarded bool

	connection       int
	called, returned int64
	outcome          outcome
	reply            string

	// place numbers the operations of a connection from 1. follows is the place of the last earlier one that has succeeded.
	place, follows int
}

func (op *operation) String() string {
	return fmt.Sprintf("%4d-%-4d connection %d: %s %v: %s %.200q", op.called, op.returned, op.connection, op.kind, op.steps, op.outcome, op.reply)
}

// checkAsOneRedis searches for an order in which a single Redis gives all the replies. The order must agree with real
// time, and with the order in which each connection has sent its operations. A refused operation has no effect. One
// with an unknown outcome may take effect at any time after its call, or never.
func checkAsOneRedis(history []*operation) error {
	history = slices.SortedFunc(slices.Values(history), func(a, b *operation) int { return cmp.Compare(a.called, b.called) })
	var operations []porcupine.Operation
	var first oneRedis
	var sent, lastSuccess [maxConnections]int
	for _, op := range history {
		sent[op.connection]++
		op.place, op.follows = sent[op.connection], lastSuccess[op.connection]
		switch {
		case op.outcome == succeeded:
			lastSuccess[op.connection] = op.place
			first.remaining++
			operations = append(operations, porcupine.Operation{Input: op, Call: op.called, Return: op.returned})
		case op.outcome == unknown && !op.onlyReads():
			operations = append(operations, porcupine.Operation{Input: op, Call: op.called, Return: math.MaxInt64})
		}
	}
	seed := maphash.MakeSeed()
	result, info := porcupine.CheckOperationsVerbose(porcupine.Model{
		Init: func() any { return first },
		Step: func(state, op, _ any) (bool, any) {
			r := state.(oneRedis)
			possible := r.run(op.(*operation))
			return possible, r
		},
		Hash: func(state any) uint64 { return maphash.Comparable(seed, state.(oneRedis)) },
	}, operations, 20*time.Second)
	if result == porcupine.Ok {
		return nil
	}
	return fmt.Errorf("the search for an order ends with %q. The longest that fits has the numbered operations:\n%s", result, describe(history, info))
}

func (op *operation) onlyReads() bool {
	return !slices.ContainsFunc(op.steps, func(step []string) bool { return !slices.Contains([]string{"get", "mget", "keys", "watch"}, step[0]) })
}

func describe(history []*operation, info porcupine.LinearizationInfo) string {
	var longest []porcupine.Operation
	for _, order := range info.PartialLinearizationsOperations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	var b strings.Builder
	for _, op := range history {
		number := ""
		if i := slices.IndexFunc(longest, func(o porcupine.Operation) bool { return o.Input == op }); i >= 0 {
			number = strconv.Itoa(i + 1)
		}
		fmt.Fprintf(&b, "%4s %v\n", number, op)
	}
	return b.String()
}

// oneRedis is the state of a single Redis.
type oneRedis struct {
	// values has the value of each of userKeys, or "" if it is absent.
	values [12]string
	// remaining counts the operations that have succeeded, and have not run yet.
	remaining   int
	connections [maxConnections]struct {
		// done is the place of the last operation that has run.
		done uint8
		// A connection watches only lockKey.
		watches, dirty bool
	}
}

// run runs an operation, and reports whether Redis could have done that now, and with that reply.
//
// An operation with an unknown outcome runs only where it changes something. The others come last, where they do no
// harm. That keeps the search short.
func (r *oneRedis) run(op *operation) bool {
	if r.remaining == 0 {
		return true
	}
	c, before := &r.connections[op.connection], *r
	if int(c.done) < op.follows || int(c.done) > op.place || (op.guarded && c.dirty) {
		return false
	}
	if op.guarded || op.kind == "watch" {
		c.watches, c.dirty = !op.guarded, false
	}
	var replies []string
	for _, step := range op.steps {
		replies = append(replies, r.step(step[0], step[1:])...)
	}
	changed := *r != before
	c.done = uint8(op.place)
	if op.outcome == unknown {
		return changed
	}
	r.remaining--
	return op.reply == strings.Join(replies, " ")
}

func (r *oneRedis) step(name string, args []string) (replies []string) {
	switch name {
	case "get", "mget":
		for _, key := range args {
			replies = append(replies, cmp.Or(r.get(key), null))
		}
		return replies
	case "set", "mset":
		for pair := range slices.Chunk(args, 2) {
			r.set(pair[0], pair[1])
		}
	case "del":
		return []string{strconv.Itoa(r.delete(args))}
	case "flushdb":
		r.delete(userKeys)
	case "keys":
		return r.existing(holderKeys)
	case "rename":
		if r.get(args[0]) == "" {
			return []string{errNoSuchKey}
		}
		r.set(args[1], r.get(args[0]))
		r.set(args[0], "")
	case "admit":
		if len(r.existing(holderKeys)) >= maxHolders {
			return []string{"0"}
		}
		r.set(args[0], args[1])
		return []string{"1"}
	case "watch":
	default:
		panic("the model lacks the command " + name)
	}
	return []string{"OK"}
}

func (r *oneRedis) get(key string) string { return r.values[slices.Index(userKeys, key)] }

func (r *oneRedis) set(key, value string) {
	r.values[slices.Index(userKeys, key)] = value
	for i := range r.connections {
		c := &r.connections[i]
		c.dirty = c.dirty || (c.watches && key == lockKey)
	}
}

func (r *oneRedis) delete(keys []string) int {
	existing := r.existing(keys)
	for _, key := range existing {
		r.set(key, "")
	}
	return len(existing)
}

func (r *oneRedis) existing(keys []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return r.get(key) == "" })
}

func TestTheModelOfOneRedisRefusesEachAnomaly(t *testing.T) {
	at := func(connection int, called, returned int64, command, reply string) *operation {
		op := plain(strings.Fields(command)...)
		op.connection, op.called, op.returned, op.reply, op.outcome = connection, called, returned, reply, succeeded
		return op
	}
	guarded := func(op *operation) *operation { op.guarded = true; return op }
	lost := func(op *operation) *operation { op.outcome = unknown; return op }
	// The last operation of each history has the reply of the anomaly, and must pass with the right one.
	for name, c := range map[string]struct {
		history []*operation
		right   func(last *operation)
	}{
		"neither sees the other": {
			[]*operation{at(1, 1, 5, "set a 1", "OK"), at(1, 2, 6, "get b", null), at(2, 3, 7, "set b 1", "OK"), at(2, 4, 8, "get a", null)},
			func(last *operation) { last.reply = "1" },
		},
		"too many holders": {
			[]*operation{at(1, 1, 4, "admit holder:0 1", "1"), at(2, 2, 5, "admit holder:1 1", "1"), at(3, 3, 6, "admit holder:2 1", "1")},
			func(last *operation) { last.reply = "0" },
		},
		"half a flush": {
			[]*operation{lost(at(1, 1, 0, "flushdb", "")), at(2, 2, 3, "mset a 1 z 1", "OK"), at(2, 4, 5, "mget a z", "1 nil")},
			func(last *operation) { last.reply = "nil nil" },
		},
		"a lock came and went": {
			[]*operation{at(1, 1, 2, "watch lock", "OK"), at(2, 3, 4, "set lock 1", "OK"), at(2, 5, 6, "del lock", "1"), guarded(at(1, 7, 8, "set a 1", "OK"))},
			func(last *operation) { last.outcome = refused },
		},
	} {
		if checkAsOneRedis(c.history) == nil {
			t.Errorf("%s: the anomaly passes", name)
		}
		c.right(c.history[len(c.history)-1])
		if err := checkAsOneRedis(c.history); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
