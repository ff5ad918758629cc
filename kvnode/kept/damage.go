package kept

import (
	"errors"
	"math/big"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// probeExtraBytes sets the precision of the search for the end of a corrupt block (behindDamage). The search seeks to
// trial keys, which are this many bytes longer than the last readable key. If the real keys are longer still, the
// search may skip some readable ones.
const probeExtraBytes = 64

// seek returns an iterator at the first user key that is not less than the given key.
func seek(view engine.View, key []byte) (engine.Iterator, error) {
	rows, err := view.Iterate(keys.DataBounds(key, nil))
	if err == nil {
		rows.First()
	}
	return rows, err
}

// behindDamage returns the key at which reading can resume, when a corrupt block follows the given key. It returns
// nil if nothing more is readable.
//
// An iterator stops at a corrupt block, and does not say where the block ends. But a seek fails only if it lands in
// the block. So behindDamage treats keys as numbers, and seeks twice as far ahead each time until a seek succeeds. A
// binary search then finds the end of the block.
func behindDamage(view engine.View, key []byte) []byte {
	width := len(key) + probeExtraBytes
	asKey := func(n *big.Int) []byte { return n.FillBytes(make([]byte, width)) }
	fails := func(n *big.Int) bool {
		if n.BitLen() > 8*width { // n is past the largest possible key, and so past the corrupt block
			return false
		}
		rows, err := seek(view, asKey(n))
		if err == nil {
			err = rows.Err()
			rows.Close()
		}
		return errors.Is(err, engine.ErrDamaged)
	}
	bad, step, probe := new(big.Int).SetBytes(key), big.NewInt(1), new(big.Int)
	bad.Lsh(bad, 8*probeExtraBytes)
	for fails(probe.Add(bad, step)) {
		bad.Set(probe)
		step.Lsh(step, 1)
	}
	for step.BitLen() > 1 {
		step.Rsh(step, 1)
		if fails(probe.Add(bad, step)) {
			bad.Set(probe)
		}
	}
	if probe.Add(bad, step).BitLen() > 8*width {
		return nil
	}
	return asKey(probe)
}
