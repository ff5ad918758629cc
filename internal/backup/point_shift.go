package backup

import (
	"strconv"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// shiftExpiries delays the expiry of a record, and those of its fields. The record has passed checkPiece.
func shiftExpiries(r *kvpb.Record, byMs uint64) {
	if r.ExpiryMs != 0 {
		r.ExpiryMs += byMs
	}
	if byMs == 0 || r.Type != kvpb.ValueType_VALUE_TYPE_HASH {
		return
	}
	p, _ := collection.ParsePiece(r.Value)
	for _, e := range p.Elements {
		if at := e.FieldExpiry(); at != 0 {
			e[len(e)-1] = strconv.AppendUint(nil, min(at+byMs, collection.MaxFieldExpiry), 10)
		}
	}
	r.Value = collection.AppendPiece(nil, &p)
}
