package rocks

import "testing"

// A space is listed before its tables are ingested.
func TestNoIteratorIsKeptAcrossAnIngestion(t *testing.T) {
	e, f := withSpace(t)
	hasKeys := func() bool {
		it := iterate(t, f, []byte("d"), []byte("e"))
		defer it.Close()
		return it.First()
	}
	started, err := e.Import()
	check(t, err)
	i := started.(*importer)
	defer i.Abort()
	check(t, i.Add(dataKey(1), nil))
	check(t, i.end())
	before := hasKeys()
	check(t, e.ingest(f.space, i.tables, &i.keys))
	if after := hasKeys(); before || !after {
		t.Errorf("the space has keys: %v before the ingestion, %v after it", before, after)
	}
}
