package untrusted

import "context"

// Reserve counts the memory of a request that another server holds, such as net/http, as that of its caller's open calls.
// "lasting" marks a stream.
func (g *Gate) Reserve(ctx context.Context, bytes int, lasting bool) (release func(), _ error) {
	c := &call{gate: g, ctx: ctx, lasting: lasting, manyMessages: lasting}
	c.selectBudgets(g.config.Trust(ctx))
	if err := c.chargeOwn(bytes); err != nil {
		return nil, err
	}
	return c.close, nil
}
