package commands

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

const errNoFrequency = "ERR An LFU maxmemory policy is not selected, access frequency not tracked. " +
	"Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust."

// encodings holds the reply of OBJECT ENCODING for each type: the encoding that Redis uses for a large value. Unlike
// in Redis, the reply does not depend on the size.
var encodings = map[collection.Type]string{
	collection.String: "raw", collection.Hash: "hashtable", collection.Set: "hashtable",
	collection.List: "quicklist", collection.SortedSet: "skiplist", collection.Stream: "stream",
}

// objectCommand is OBJECT, which key browsers send for each key that they show.
func objectCommand() Row {
	sub := func(name, since, summary string, describe func(*wire.Writer, collection.Type)) Row {
		return rowsOf("generic")("object|"+name, 3, "readonly", since, "O(1)", summary, planObject(describe)).on(secondKey)
	}
	return parent("object", "generic", "2.2.3", "Commands about how a key is stored",
		sub("encoding", "2.2.3", "Get the encoding of a value", func(w *wire.Writer, t collection.Type) { w.Text(encodings[t]) }),
		sub("refcount", "2.2.3", "Get 1, because keys share no values", func(w *wire.Writer, _ collection.Type) { w.Int(1) }),
		// Idle times are not tracked, so OBJECT IDLETIME always replies 0. That is the safe answer: a program that
		// deletes idle keys will delete none.
		sub("idletime", "2.2.3", "Get 0, because a key has no time of access", func(w *wire.Writer, _ collection.Type) { w.Int(0) }),
		sub("freq", "4.0.0", "Fail as on a Redis without an LFU policy", func(w *wire.Writer, _ collection.Type) { w.Fail(errNoFrequency) }),
		helpRow("object", "generic",
			"ENCODING <key>", "Get the encoding that Redis has for a large value of the key's type.",
			"FREQ <key>", "Fail, because accesses are not counted.",
			"IDLETIME <key>", "Get 0, because a key has no time of access.",
			"REFCOUNT <key>", "Get 1, because keys share no values."),
	)
}

func planObject(describe func(*wire.Writer, collection.Type)) planFunc {
	reply := onSuccess(func(w *wire.Writer, responses []*kvpb.Response) {
		head := responses[0].GetGet()
		if !head.GetFound() {
			w.Null()
			return
		}
		describe(w, collection.Type(head.Type).InRedis())
	})
	return func(p *Planner, args [][]byte) Reply {
		p.Head(args[2])
		return reply
	}
}
