package verdict

import (
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/loadpb"
)

func TestAWrongCounterIsFound(t *testing.T) {
	scan := NamespaceScan{Namespace: keyspace.Namespace{Name: "a"}}
	scan.Add([]byte("{__ns:a__}3:k"), 7, true)
	scan.Add([]byte("{__ns:a__}x"), 4, false)
	for name, spoil := range map[string]func(*loadpb.CountNamespaceResponse){
		"":                     func(*loadpb.CountNamespaceResponse) {},
		"no count":             func(c *loadpb.CountNamespaceResponse) { c.Counted = false },
		"a key too many":       func(c *loadpb.CountNamespaceResponse) { c.Databases[0].Keys++ },
		"a lost expiry":        func(c *loadpb.CountNamespaceResponse) { c.Databases[0].ExpiringKeys-- },
		"a byte too few":       func(c *loadpb.CountNamespaceResponse) { c.Databases[0].StorageBytes-- },
		"another database":     func(c *loadpb.CountNamespaceResponse) { c.Databases[0].Database++ },
		"a key of no database": func(c *loadpb.CountNamespaceResponse) { c.Keys-- },
	} {
		counters := &loadpb.CountNamespaceResponse{
			Counted: true, Keys: 2, StorageBytes: 35, Databases: []*loadpb.DatabaseSize{{Database: 3, Keys: 1, ExpiringKeys: 1, StorageBytes: 20}},
		}
		spoil(counters)
		if err := scan.Check(counters); (err == nil) != (name == "") {
			t.Errorf("%q: got %v", name, err)
		}
	}
}
