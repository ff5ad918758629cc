package store

import (
	"math"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// noteWait records why a request has waited, unless it has waited longer for something else. The router shows the
// cause if the request turns out to be slow. Only the request's owner may call noteWait.
func (r *Request) noteWait(took time.Duration, why *kvpb.Wait) {
	why.Micros = uint32(min(took.Microseconds(), math.MaxUint32))
	if why.Micros >= r.waited.GetMicros() {
		r.waited = why
	}
}
