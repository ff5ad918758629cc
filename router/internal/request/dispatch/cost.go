package dispatch

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// cost holds the costs that a request's size does not show. Stores report them, and they are summed over all
// attempts. "work" is the extra bytes that the stores had to process. "createdBytes" is the padding that was added to
// strings, for example by SETRANGE at a high offset.
type cost struct{ work, createdBytes int }

// take adds a response's reported cost to c. It then clears those fields of the response, because they are not meant
// for clients.
func (c *cost) take(r *kvpb.Response) {
	c.work += int(r.Work)
	c.createdBytes += int(r.CreatedBytes)
	r.Work, r.CreatedBytes, r.Waited = 0, 0, nil
}

func (c cost) charge(to *guard.Caller) {
	if c == (cost{}) {
		return
	}
	to.ChargeWork(c.work)
	to.ChargeResponse(c.createdBytes)
}
