package target

import "sync/atomic"

// scanMode decides whether the scans of one connection set the option with_types. Routers of release 0.2 refuse that
// option. Routers of later releases require the option if the scanned range has a collection. So scans start without
// the option, and set it once a scan has been refused because of a collection.
type scanMode struct{ withTypes atomic.Bool }

// run performs a scan. If the router refuses the scan because the option with_types is needed, the scan is repeated
// with that option.
func (m *scanMode) run(kv KV, scan func(withTypes bool) (records int, err error)) (records int, err error) {
	withTypes := m.withTypes.Load()
	records, err = scan(withTypes)
	if err == nil || withTypes || !kv.Explain(err).WrongType {
		return records, err
	}
	m.withTypes.Store(true)
	return scan(true)
}
