package guard

import "github.com/miruvor/miruvor/internal/level"

// ShardsHave reports whether every shard is known to have reached a feature level. It is false for a nil Caller.
func (c *Caller) ShardsHave(l level.Level) bool {
	if c == nil || c.guard == nil {
		return false
	}
	p := c.guard.Policy()
	return p != nil && level.Of(p.Record().ShardsLevel) >= l
}
