package watch

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/shard/partition"
)

// Origin makes the resume token with which a watch continues from a snapshot (F27). It is not safe for concurrent use.
type Origin struct {
	selection selection
	issuer    issuer
	// before has the positions at which Prepare found the shards.
	before []mark
}

// Prepare makes the shards of the keys that r selects record their changes, with commits and values.
// Call it before the snapshot is taken. The keys of r are those of the client.
func (h *Hub) Prepare(call calls.Call, r *kvpb.WatchRequest) (*Origin, error) {
	o := &opening{WatchRequest: r}
	if d := resolve(call, o); d != nil {
		return nil, kvpb.Error(d)
	}
	reading := call.Caller.Reading("watch", o.selected.span)
	if d := reading.Authorize(); d != nil {
		return nil, kvpb.Error(d)
	}
	table, d := h.config.Calls.Dispatcher.Routes()
	if d != nil {
		return nil, kvpb.Error(d)
	}
	before, err := h.now(call.Context, o.selected.hashes, true)
	if err != nil {
		return nil, err
	}
	return &Origin{selection: o.selected, issuer: issuer{cluster: table.Cluster, mac: reading.NamespaceMAC()}, before: before}, nil
}

// Token returns the resume token for the positions of a snapshot, whose ranges ascend and do not overlap. Hashes that
// none of them covers must have no selected key.
func (o *Origin) Token(pins []*kvpb.CutPosition) []byte {
	hashes := o.selection.hashes
	b := beginToken(nil, o.issuer.cluster, o.selection.checksum(), len(o.before))
	for next := uint64(hashes.First); next <= uint64(hashes.Last); {
		for len(pins) > 0 && uint64(pins[0].Range.GetLast()) < next {
			pins = pins[1:]
		}
		m := markOf(o.before, partition.Hash(next))
		switch {
		case len(pins) == 0:
		case uint64(pins[0].Range.GetFirst()) > next:
			m.hashes.Last = min(m.hashes.Last, partition.Hash(pins[0].Range.GetFirst()-1))
		default:
			m.hashes.Last, m.position = min(hashes.Last, partition.Hash(pins[0].Range.GetLast())), positionOf(pins[0].Position)
		}
		b = appendMark(b, m)
		next = uint64(m.hashes.Last) + 1
	}
	return o.issuer.issue(hashes.First, b)
}
