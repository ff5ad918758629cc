package collection

// Usage estimates the total bytes of a collection's elements from its first few elements. It returns 0 if the key is
// absent.
const Usage Code = 3

// Footprint is the op that estimates the size of a key's value, in bytes. For a collection, the estimate is based on
// a sample of the elements. For a string, the op returns the length. For an absent key, it returns null.
const Footprint Code = 7

// A collection's size is estimated from a sample of its elements. These constants limit the sample: usageSample
// limits the number of elements, and usageSampleBytes limits their total size.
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

// footprintOfString returns a string's length as the reply to the Footprint op, which asks for the size of a value.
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
