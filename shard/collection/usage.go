package collection

// Usage estimates the bytes of all elements from the first few. It returns 0 if the key is absent.
const Usage Code = 3

// usageSample and usageSampleBytes bound what Usage reads.
const (
	usageSample      = 128
	usageSampleBytes = 64 << 10
)

var usageOps = []spec{{code: Usage, name: "usage", does: reads, run: estimateUsage}}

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
