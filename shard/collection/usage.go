package collection

// Usage estimates the total bytes of a collection's elements from its first few elements. It returns 0 if the key is
// absent.
const Usage Code = 3

// Footprint is like Usage, but works on a key of any type. For a string it returns the length. For an absent key it
// returns null.
const Footprint Code = 7

// usageSample and usageSampleBytes bound what Usage reads.
const (
	usageSample      = 128
	usageSampleBytes = 64 << 10
)

var usageOps = []spec{
	{code: Usage, name: "usage", does: reads, run: estimateUsage},
	{code: Footprint, name: "footprint", does: reads, run: estimateFootprint},
}

func estimateFootprint(c *call, op *Op) error {
	if !c.exists {
		c.reply.Null()
		return nil
	}
	return estimateUsage(c, op)
}

// footprintOfString answers Footprint for a string, which has no tree to open.
func footprintOfString(value []byte) Result {
	var reply Builder
	reply.Count(uint64(len(value)))
	return Result{Reply: reply.Reply()}
}

func estimateUsage(c *call, _ *Op) error {
	var sampled, bytes uint64
	if c.exists {
		layouts[c.typ].dump(c, 0, func(e Element) bool {
			for _, word := range e {
				bytes += uint64(len(word))
			}
			sampled++
			return sampled < usageSample && bytes < usageSampleBytes
		})
	}
	if sampled > 0 && sampled < c.size() {
		bytes = bytes * c.size() / sampled
	}
	c.reply.Count(bytes)
	return nil
}
