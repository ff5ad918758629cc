package cluster

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Origins describes how the client traffic is distributed over the routers.
type Origins struct {
	Routers []RouterInfo
	// Unknown is empty if all routers report their client traffic. Otherwise the list in Routers is incomplete, and
	// Unknown says why.
	Unknown string
	// Awaited is set while a new leading driver waits for reports from the routers that its predecessor knew.
	Awaited bool
}

// RouterInfo is one router that reports its traffic.
type RouterInfo struct {
	Traffic *pdpb.RouterTraffic
	// Unreachable lists the stores to which the router has no direct connection.
	Unreachable []ident.StoreID
}

// originsOf describes where client traffic comes from, based on the routers' latest reports. The result points into
// these reports without copying them. That is safe because stored reports are never modified.
func (v *View) originsOf(now time.Time) Origins {
	var o Origins
	silent := v.routersWithoutState()
	for _, id := range v.Roster() {
		switch r := v.roster[id]; {
		case r.lastReport.IsZero():
			o.Awaited = o.Awaited || now.Sub(v.began) <= settleTime
		case !v.routerPresent(r, now):
		case r.state.Traffic == nil:
			silent = append(silent, id.Addr)
		default:
			info := RouterInfo{Traffic: r.state.Traffic}
			for _, l := range r.state.BrokenLinks {
				info.Unreachable = append(info.Unreachable, ident.StoreID(l.Store))
			}
			o.Routers = append(o.Routers, info)
		}
	}
	if len(silent) > 0 {
		o.Unknown = fmt.Sprintf("router %s has not reported its traffic", silent[0])
	}
	return o
}
