package target

import "sync/atomic"

// scanMode remembers whether a connection's scans need the option with_types. Without the option, a scan fails if it
// meets a collection, such as a Redis hash. But routers of release 0.2 refuse the option. So the option stays off
// until a scan has failed for lack of it.
type scanMode struct{ withTypes atomic.Bool }

// run performs a scan. If the scan fails on a collection, it is repeated with the option with_types. The option then
// stays on for all later scans.
func (m *scanMode) run(kv KV, scan func(withTypes bool) (records int, err error)) (records int, err error) {
	withTypes := m.withTypes.Load()
	records, err = scan(withTypes)
	if err == nil || withTypes || !kv.Explain(err).WrongType {
		return records, err
	}
	m.withTypes.Store(true)
	return scan(true)
}
