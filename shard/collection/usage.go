package collection

import "github.com/miruvor/miruvor/shard/internal/past"

// Usage estimates the total bytes of a collection's elements from its first few elements. It returns 0 if the key is
// absent.
const Usage Code = 3

// Footprint estimates the bytes of a key's value: a string's length, or what [Size] would report for a whole
// collection. For an absent key, it returns null.
const Footprint Code = 7

// FootprintThorough is the flag that lets Footprint read more of a large collection.
const FootprintThorough = 1

const (
	// Usage reads up to usageSample elements, and up to usageSampleBytes.
	usageSample      = 128
	usageSampleBytes = 64 << 10

	// Footprint divides a collection into footprintParts, because the size of elements often follows their position.
	footprintParts = 64
	// These bound its work, without and with FootprintThorough. Both are well within MaxWork and MaxNodes.
	footprintWork         = 1 << 20
	thoroughFootprintWork = 32 << 20
)

var usageOps = []spec{
	{code: Usage, name: "usage", does: reads, run: estimateUsage},
	{code: Footprint, name: "footprint", does: reads, run: estimateFootprint},
}

func estimateFootprint(c *call, op *Op) error {
	switch {
	case !c.exists:
		c.reply.Null()
	case c.text != nil:
		c.reply.Count(uint64(c.text.size()))
	case c.level < past.Clocks:
		return estimateUsage(c, op)
	case op.Has(FootprintThorough):
		c.reply.Count(c.sampleParts(thoroughFootprintWork))
	default:
		c.reply.Count(c.sampleParts(footprintWork))
	}
	return nil
}

// sampleParts estimates the size of the tree. It reads each part from its start until the part's share of maxWork is
// spent, and extrapolates the rest. If earlier parts have spent that share, the last sample stands for the part.
func (c *call) sampleParts(maxWork int) (total uint64) {
	entries, workBefore := c.tree.Len(), c.tree.Work()
	parts := min(footprintParts, entries)
	var sampled, bytes uint64
	for i := range parts {
		from, to := entries*i/parts, entries*(i+1)/parts
		limit := workBefore + maxWork/int(parts)*int(i+1)
		if c.tree.Work() < limit {
			sampled, bytes = c.measureUntil(from, to, limit)
		}
		total += bytes * (to - from) / max(1, sampled)
	}
	return total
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
