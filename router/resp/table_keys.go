package resp

import (
	"bytes"
	"slices"
)

// keySpec says which arguments are keys. A command may have a range of them, and further keys that
// only its other arguments locate.
type keySpec struct {
	first, last, step int  // a negative last counts from the end
	countAt           int  // the argument that says how many keys follow it
	afterStreams      bool // the first half of what follows STREAMS
	afterStore        bool // what follows the last STORE of SORT
}

var (
	noKeys         = keySpec{}
	oneKey         = keyRange(1, 1, 1)
	twoKeys        = keyRange(1, 2, 1)
	secondKey      = keyRange(2, 2, 1)
	allKeys        = keyRange(1, -1, 1)
	allButLastKeys = keyRange(1, -2, 1)
	keyPairs       = keyRange(1, -1, 2)
	keyAndNumKeys  = keySpec{first: 1, last: 1, step: 1, countAt: 2}
	keyAndStore    = keySpec{first: 1, last: 1, step: 1, afterStore: true}
	streamKeys     = keySpec{afterStreams: true}
)

func keyRange(first, last, step int) keySpec { return keySpec{first: first, last: last, step: step} }

func numKeysAt(index int) keySpec { return keySpec{countAt: index} }

func (k keySpec) movable() bool { return k.countAt > 0 || k.afterStreams || k.afterStore }

// countKeys counts the keys that become requests. Those of a script do not.
func (c *command) countKeys(args [][]byte) int {
	if c.runsScript || c.group == "pubsub" {
		return 0
	}
	if c.keys.movable() {
		return c.keys.countRange(args) + len(c.keys.located(args))
	}
	return c.keys.countRange(args)
}

// keysOf returns the arguments that are keys.
func (c *command) keysOf(args [][]byte) [][]byte {
	switch k := c.keys; {
	case c.group == "pubsub":
		return nil
	case k.step == 0:
		return k.located(args)
	default:
		return append(k.inRange(args), k.located(args)...)
	}
}

func (k keySpec) countRange(args [][]byte) int {
	switch {
	case k.step == 0:
		return 0
	case k.last < 0:
		return (len(args)+k.last-k.first)/k.step + 1
	}
	return (k.last-k.first)/k.step + 1
}

func (k keySpec) inRange(args [][]byte) [][]byte {
	n := k.countRange(args)
	if k.step == 1 {
		return slices.Clip(args[k.first : k.first+n])
	}
	keys := make([][]byte, n)
	for i := range keys {
		keys[i] = args[k.first+i*k.step]
	}
	return keys
}

// located returns the keys beyond the range, or none if the arguments are malformed.
func (k keySpec) located(args [][]byte) [][]byte {
	if k.afterStreams {
		return keysAfterStreams(args)
	}
	if k.afterStore {
		s, _ := parseSort(args, true)
		return s.store
	}
	if k.countAt == 0 {
		return nil
	}
	rest := args[k.countAt+1:]
	n, ok := parseInt(args[k.countAt])
	if !ok || n < 0 || n > int64(len(rest)) {
		return nil
	}
	return slices.Clip(rest[:n])
}

func keysAfterStreams(args [][]byte) [][]byte {
	for i := 1; i < len(args); i++ {
		switch {
		case bytes.EqualFold(args[i], []byte("group")):
			i += 2 // a group or a consumer may have the name "streams"
		case bytes.EqualFold(args[i], []byte("streams")):
			rest := args[i+1:]
			return slices.Clip(rest[:len(rest)/2])
		}
	}
	return nil
}

// keySpecs says in the newer form of COMMAND INFO which arguments are keys.
func (w *writer) keySpecs(c *command) {
	k, specs := c.keys, 0
	if k.step > 0 {
		specs++
	}
	if k.movable() {
		specs++
	}
	w.array(specs)
	if k.step > 0 {
		last := k.last
		if last > 0 {
			last -= k.first // Redis counts it from the first key
		}
		w.beginKeySpec(c)
		w.spec("index", "index", k.first)
		w.text("find_keys")
		w.spec("range", "lastkey", last, "keystep", k.step, "limit", 0)
	}
	switch {
	case k.countAt > 0:
		w.beginKeySpec(c)
		w.spec("index", "index", k.countAt)
		w.text("find_keys")
		w.spec("keynum", "keynumidx", 0, "firstkey", 1, "keystep", 1)
	case k.afterStore:
		w.beginKeySpec(c)
		w.spec("unknown")
		w.text("find_keys")
		w.spec("unknown")
	case k.afterStreams:
		w.beginKeySpec(c)
		w.spec("keyword", "keyword", "STREAMS", "startfrom", -c.arity-3) // the shortest form ends with STREAMS key id
		w.text("find_keys")
		w.spec("range", "lastkey", -1, "keystep", 1, "limit", 2)
	}
}

func (w *writer) beginKeySpec(c *command) {
	w.dict(3)
	w.text("flags")
	switch {
	case c.group == "pubsub":
		w.words([]string{"not_key"})
	case c.hasFlag("write") || c.runsScript && !c.hasFlag("readonly"):
		w.words([]string{"RW", "access", "update"})
	default:
		w.words([]string{"RO", "access"})
	}
	w.text("begin_search")
}

func (w *writer) spec(kind string, pairs ...any) {
	w.dict(2)
	w.text("type")
	w.text(kind)
	w.text("spec")
	w.dict(len(pairs) / 2)
	for _, item := range pairs {
		if n, isNumber := item.(int); isNumber {
			w.int(int64(n))
			continue
		}
		w.text(item.(string))
	}
}
