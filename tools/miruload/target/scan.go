package target

import "sync/atomic"

// scanMode decides whether the scans of one connection set with_types. Routers of release 0.2 refuse
// that option, and later ones refuse a scan without it that meets a collection. So it is set from the
// first such refusal on.
type scanMode struct{ withTypes atomic.Bool }

// run calls scan once, or twice if it meets the first collection.
func (m *scanMode) run(kv KV, scan func(withTypes bool) (records int, err error)) (records int, err error) {
	withTypes := m.withTypes.Load()
	records, err = scan(withTypes)
	if err == nil || withTypes || !kv.Explain(err).WrongType {
		return records, err
	}
	m.withTypes.Store(true)
	return scan(true)
}
