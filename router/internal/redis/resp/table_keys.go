package resp

import (
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// countKeys returns the number of a command's keys, as an estimate of its store requests. It returns zero for scripts
// and Pub/Sub commands, which do not send one request per key.
func (c *command) countKeys(args [][]byte) int {
	if c.runsScript || c.Group == "pubsub" {
		return 0
	}
	if c.Keys.Movable() {
		return c.Keys.CountRange(args) + len(c.Keys.Located(args))
	}
	return c.Keys.CountRange(args)
}

func (c *command) keysOf(args [][]byte) [][]byte {
	switch k := c.Keys; {
	case c.Group == "pubsub":
		return nil
	case k.Step == 0:
		return k.Located(args)
	default:
		return append(k.InRange(args), k.Located(args)...)
	}
}

// writeKeySpecs writes the key specifications of COMMAND INFO (Redis 7), which say which arguments are keys.
func writeKeySpecs(w *wire.Writer, c *command) {
	k, specs := c.Keys, 0
	if k.Step > 0 {
		specs++
	}
	if k.Movable() {
		specs++
	}
	if k.GeoStoreFrom > 0 { // the geo options STORE and STOREDIST each need their own key specification
		specs++
	}
	w.Set(specs)
	if k.Step > 0 {
		last := k.Last
		if last > 0 {
			last -= k.First // Redis gives the last key's position relative to the first key
		}
		beginKeySpec(w, c)
		writeSpec(w, "index", "index", k.First)
		w.Text("find_keys")
		writeSpec(w, "range", "lastkey", last, "keystep", k.Step, "limit", 0)
	}
	switch {
	case k.CountAt > 0:
		beginKeySpec(w, c)
		writeSpec(w, "index", "index", k.CountAt)
		w.Text("find_keys")
		writeSpec(w, "keynum", "keynumidx", 0, "firstkey", 1, "keystep", k.CountedStep())
	case k.GeoStoreFrom > 0:
		for _, keyword := range []string{"STORE", "STOREDIST"} {
			beginKeySpec(w, c)
			writeSpec(w, "keyword", "keyword", keyword, "startfrom", k.GeoStoreFrom)
			w.Text("find_keys")
			writeSpec(w, "range", "lastkey", 0, "keystep", 1, "limit", 0)
		}
	case k.AfterStore:
		beginKeySpec(w, c)
		writeSpec(w, "unknown")
		w.Text("find_keys")
		writeSpec(w, "unknown")
	case k.AfterStreams:
		beginKeySpec(w, c)
		// "startfrom" tells clients the earliest possible position of the keyword STREAMS. The shortest valid command
		// has -c.Arity words, and its last three words are "STREAMS key id".
		writeSpec(w, "keyword", "keyword", "STREAMS", "startfrom", -c.Arity-3)
		w.Text("find_keys")
		writeSpec(w, "range", "lastkey", -1, "keystep", 1, "limit", 2)
	}
}

func beginKeySpec(w *wire.Writer, c *command) {
	w.Dict(3)
	w.Text("flags")
	switch {
	case c.Group == "pubsub":
		w.Words([]string{"not_key"})
	case c.HasFlag("write") || (c.runsScript && !c.HasFlag("readonly")):
		w.Words([]string{"RW", "access", "update"})
	default:
		w.Words([]string{"RO", "access"})
	}
	w.Text("begin_search")
}

func writeSpec(w *wire.Writer, kind string, pairs ...any) {
	w.Dict(2)
	w.Text("type")
	w.Text(kind)
	w.Text("spec")
	w.Dict(len(pairs) / 2)
	for _, item := range pairs {
		if n, isNumber := item.(int); isNumber {
			w.Int(int64(n))
			continue
		}
		w.Text(item.(string))
	}
}
