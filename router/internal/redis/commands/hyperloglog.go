package commands

import (
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/hyperloglog"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

const (
	errNotSketch     = "WRONGTYPE Key is not a valid HyperLogLog string value."
	errCorruptSketch = "INVALIDOBJ Corrupted HLL object detected"
)

// hyperLogLogCommands returns the HyperLogLog commands. They store a HyperLogLog as a string, in the same format as
// Redis.
func hyperLogLogCommands() []Row {
	row := rowsOf("hyperloglog")
	return []Row{
		row("pfadd", -2, "write denyoom fast", "2.8.9", "O(1) for each element", "Add elements to a HyperLogLog", planPFAdd),
		row("pfcount", -2, "readonly", "2.8.9", "O(1) for each key", "Estimate the distinct elements of HyperLogLogs", planPFCount).on(AllKeys),
		row("pfmerge", -2, "write denyoom", "2.8.9", "O(1) for each key", "Merge HyperLogLogs into the first", planPFMerge).on(AllKeys),
	}
}

func planPFAdd(p *Planner, args [][]byte) Reply {
	key := args[1:2]
	return p.compose(key, key, func(k *composer) (collection.Value, error) {
		sketch, exists, err := mergeSketches(k, key)
		if err != nil {
			return nullValue, err
		}
		changed := !exists
		for _, element := range args[2:] {
			if sketch.Add(element) {
				changed = true
			}
		}
		if !changed {
			return intValue(0), nil
		}
		return intValue(1), k.put(key[0], sketch.Encode(), true)
	})
}

// planPFCount plans PFCOUNT as a pure read. Unlike Redis, it does not cache the computed count in the key's value,
// because that would cost a write.
func planPFCount(p *Planner, args [][]byte) Reply {
	if len(args) == 2 {
		p.get(args[1])
		return replySketchCount
	}
	return p.compose(args[1:], nil, func(k *composer) (collection.Value, error) {
		sketch, _, err := mergeSketches(k, args[1:])
		if err != nil {
			return nullValue, err
		}
		return intValue(sketch.Count()), nil
	})
}

var replySketchCount = onSuccess(func(w *wire.Writer, responses []*kvpb.Response) {
	got := responses[0].GetGet()
	if count, cached := hyperloglog.CachedCount(got.GetValue()); cached || !got.GetFound() {
		w.Int(count)
		return
	}
	var sketch hyperloglog.Sketch
	if err := sketch.Merge(got.Value); err != nil {
		w.Fail(sketchErrorText(err))
		return
	}
	w.Int(sketch.Count())
})

func planPFMerge(p *Planner, args [][]byte) Reply {
	return p.compose(args[1:], args[1:2], func(k *composer) (collection.Value, error) {
		sketch, _, err := mergeSketches(k, args[1:])
		if err != nil {
			return nullValue, err
		}
		return okValue, k.put(args[1], sketch.Encode(), true)
	})
}

// mergeSketches returns the union of the HyperLogLogs in some keys, and whether any of the keys exists.
func mergeSketches(k *composer, keys [][]byte) (sketch *hyperloglog.Sketch, found bool, err error) {
	sketch = new(hyperloglog.Sketch)
	for _, key := range keys {
		value, exists, err := k.get(key)
		if err != nil {
			return nil, false, err
		}
		if !exists {
			continue
		}
		if err := sketch.Merge(value); err != nil {
			return nil, false, commandError(sketchErrorText(err))
		}
		found = true
	}
	return sketch, found, nil
}

func sketchErrorText(err error) string {
	if errors.Is(err, hyperloglog.ErrCorrupt) {
		return errCorruptSketch
	}
	return errNotSketch
}
