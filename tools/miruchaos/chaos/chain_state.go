package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
)

// state maps each key of a cluster to its value. An element of a collection appears under the name "key/element".
type state map[string]string

func (c *cluster) state(ctx context.Context) (state, error) {
	s, items := state{}, protocols.OpenItems(c.router.entry)
	defer items.Close()
	for record, err := range c.kv.Scan(ctx, client.Range{WithTypes: true, Loose: true}) {
		// Skip keys in namespaces. They belong to the separate test of the namespaces' usage counters.
		if err == nil && keyspace.InNamespace(record.Key) {
			continue
		}
		if err == nil && record.Type != client.TypeString {
			err = items.Elements(ctx, string(record.Key), s)
		}
		if err != nil {
			return nil, err
		}
		if strings.HasPrefix(string(record.Key), probePrefix) {
			continue
		}
		if record.Expiry.IsZero() || record.Expiry.After(time.Now()) {
			s[string(record.Key)] = string(record.Value)
		}
	}
	return s, nil
}

// restoreState empties the cluster, and restores the last incremental backup taken at or before the given time. It
// returns the restored keys and values, and the time of that backup.
func (c *cluster) restoreState(ctx context.Context, dir string, at time.Time) (state, time.Time, error) {
	var restored struct{ At time.Time }
	if err := c.prepareRestore(ctx); err != nil {
		return nil, at, err
	}
	out, err := c.miructl(ctx, c.router, "backup", "restore", "--settings=false", "--allow-incomplete", "--output=json",
		"--at="+at.Format(time.RFC3339Nano), dir)
	if err != nil {
		return nil, at, err
	}
	_, object, _ := strings.Cut(string(out), "{") // the JSON result follows the progress messages
	if err := json.Unmarshal([]byte("{"+object), &restored); err != nil {
		return nil, at, fmt.Errorf("%w in the output of a restore: %s", err, out)
	}
	s, err := c.state(ctx)
	return s, restored.At, err
}

func (s state) compare(got state) error {
	if maps.Equal(s, got) {
		return nil
	}
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(s)), slices.Sorted(maps.Keys(got))) {
		want, wanted := s[name]
		if has, found := got[name]; has != want || found != wanted {
			return fmt.Errorf("%s is %q (present: %t), and should be %q (present: %t)", name, has, found, want, wanted)
		}
	}
	return nil
}

func (s state) sum() (sum int64, _ error) {
	for _, account := range transferAccounts {
		balance, err := protocols.Balance(s[account])
		if err != nil {
			return 0, err
		}
		sum += balance
	}
	return sum, nil
}
