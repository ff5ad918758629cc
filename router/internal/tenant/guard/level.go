package guard

import "github.com/miruvor/miruvor/internal/level"

// ShardsHave reports whether every shard is known to have reached a feature level. It is false for a nil Caller.
func (c *Caller) ShardsHave(l level.Level) bool {
	return c != nil && c.guard != nil && c.guard.ShardsHave(l)
}

// ShardsHave reports whether every shard is known to have reached a feature level.
func (g *Guard) ShardsHave(l level.Level) bool {
	p := g.Policy()
	return p != nil && level.Of(p.Record().ShardsLevel) >= l
}
