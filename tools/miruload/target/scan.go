package target

import "sync/atomic"

// scanMode decides whether the scans of one connection set the option with_types, which lets a scan list collections
// such as Redis hashes. Without the option, a scan fails at the first collection. But routers of release 0.2 refuse
// the option. So a connection sets it only once a scan has failed at a collection.
type scanMode struct{ withTypes atomic.Bool }

// run performs a scan. If the scan fails because its range holds a collection, run repeats it with the option
// with_types, which allows collections. Later scans then set that option from the start.
func (m *scanMode) run(kv KV, scan func(withTypes bool) (records int, err error)) (records int, err error) {
	withTypes := m.withTypes.Load()
	records, err = scan(withTypes)
	if err == nil || withTypes || !kv.Explain(err).WrongType {
		return records, err
	}
	m.withTypes.Store(true)
	return scan(true)
}
