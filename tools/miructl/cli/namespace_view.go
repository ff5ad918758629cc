package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

type namespaceView struct {
	Name      string `json:"name"`
	State     string `json:"state"`
	Spread    bool   `json:"spread"`
	Shard     uint64 `json:"shard,omitempty"`
	Isolated  bool   `json:"isolated"`
	Pipelines string `json:"pipelines"`
	RedisMode string `json:"redis_mode"`
	// Prefix is the common prefix of all the namespace's keys, in all its databases. Use it to grant a role access to
	// those keys.
	Prefix string `json:"prefix"`
	// KeyPrefix is the common prefix of the keys in the namespace's Redis database 0, such as "{__ns:shop__}0:".
	KeyPrefix string `json:"key_prefix"`
	Users     uint32 `json:"users"`
	Tokens    uint32 `json:"tokens"`

	// Events is the namespace's own value of the Redis setting notify-keyspace-events. If it is nil, each router uses
	// the value from its command line.
	Events *string `json:"keyspace_events,omitempty"`

	IsEtcd bool `json:"etcd"`
	// Etcd is missing until a router has read the etcd, and during a restore.
	Etcd *etcdView `json:"etcd_state,omitempty"`

	// Spreading is set while miructl namespace spread has not finished.
	Spreading *spreadingView `json:"spreading,omitempty"`

	// Size is missing until a router has counted the keys.
	Size      *namespaceSizeView `json:"size,omitempty"`
	Reads     float64            `json:"reads_per_second"`
	Writes    float64            `json:"writes_per_second"`
	Bytes     float64            `json:"bytes_per_second"`
	Work      float64            `json:"request_units_per_second"`
	Quota     quotaLimitsView    `json:"quota"`
	Throttled bool               `json:"throttled"`
	Evicted   uint64             `json:"evicted_keys"`
}

type namespaceSizeView struct {
	CountedMsAgo uint64         `json:"counted_ms_ago"`
	Keys         uint64         `json:"keys"`
	Bytes        uint64         `json:"storage_bytes"`
	Databases    []databaseView `json:"databases,omitempty"`
}

type databaseView struct {
	Database uint32 `json:"database"`
	Keys     uint64 `json:"keys"`
	Expiring uint64 `json:"expiring_keys"`
	Bytes    uint64 `json:"storage_bytes"`
}

func newNamespaceLs(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List the namespaces with their size and load", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			listed, err := e.ListNamespaces(cmd.Context())
			if err != nil {
				return err
			}
			if listed.Obstacle != "" {
				warnf(cmd, "%s", listed.Obstacle)
			}
			views := viewEach(listed.Namespaces, viewNamespace)
			slices.SortFunc(views, func(a, b namespaceView) int { return cmp.Compare(a.Name, b.Name) })
			return e.show(cmd, map[string]any{"namespaces": views}, func(out io.Writer) {
				header := table.Row{"namespace", "state", "shard", "users", "keys", "size", "reads/s", "writes/s", "work/s"}
				grid(out, header, viewEach(views, namespaceView.row), "users", "keys", "size", "reads/s", "writes/s", "work/s")
				for _, v := range views {
					if v.Spreading != nil {
						fmt.Fprintf(out, "\nnamespace %s is being spread: %s\n", v.Name, v.Spreading)
					}
				}
			})
		},
	}
}

func newNamespaceShow(e *env) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Count the keys of a namespace, and show its load and quota", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			status, err := e.NamespaceStatus(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			view := e.recount(cmd, status)
			return e.show(cmd, view, view.show)
		},
	}
}

// recount describes a namespace for a command's output, with a fresh key count from a router. If no router can count
// the keys, the output has the older count from "status".
func (e *env) recount(cmd *cobra.Command, status *pdpb.NamespaceStatus) namespaceView {
	view := viewNamespace(status)
	if status.Namespace.Removing {
		return view
	}
	count, err := askRouter(cmd, e, func(ctx context.Context, router loadpb.LoadClient) (*loadpb.CountNamespaceResponse, error) {
		return router.CountNamespace(ctx, &loadpb.CountNamespaceRequest{Name: view.Name})
	})
	if err != nil {
		warnf(cmd, "cannot count the keys now: %v", err)
	}
	if count.GetCounted() {
		view.Size = &namespaceSizeView{count.CountedMsAgo, count.Keys, count.StorageBytes, viewEach(count.Databases, func(d *loadpb.DatabaseSize) databaseView {
			return databaseView{d.Database, d.Keys, d.ExpiringKeys, d.StorageBytes}
		})}
	}
	view.Etcd = cmp.Or(viewEtcd(count.GetEtcd(), status.Usage.GetEtcdWatches()), view.Etcd)
	return view
}

func viewNamespace(s *pdpb.NamespaceStatus) namespaceView {
	n, u := s.Namespace, s.Usage
	v := namespaceView{
		Name: n.Name, State: "serving", Spread: n.Spread, Shard: s.Shard, Pipelines: pipelinesOrdered, Prefix: string(access.NamespaceOf(n).Prefix()),
		Users: s.Users, Tokens: s.Tokens, Quota: viewQuotaLimits(n.Quota), Throttled: u.GetThrottled(), Evicted: u.GetEvictedKeys(),
		Reads: u.GetReadsPerSecond(), Writes: u.GetWritesPerSecond(), Bytes: u.GetBytesPerSecond(), Work: u.GetRequestUnitsPerSecond(),
	}
	if n.Restoring != 0 {
		v.State = "restoring"
	}
	v.Isolated, v.IsEtcd = s.IsolatedIn != nil, n.Etcd
	v.Etcd = viewEtcd(u.GetEtcd(), u.GetEtcdWatches())
	v.Events = n.KeyspaceEvents
	v.KeyPrefix = string(access.NamespaceOf(n).Database(0).Prefix())
	v.RedisMode = redisStandalone
	if n.RedisCluster {
		v.RedisMode = redisCluster
	}
	if n.Spreading != nil {
		v.State, v.Spreading = "spreading", viewSpreading(n.Spreading.Stage, u.GetSpreadProgress())
		v.Spreading.Running = u.GetSpreadRuns()
	}
	if n.Removing {
		v.State, v.Spreading = "removing", nil
	}
	if access.HasConcurrentPipelines(n) {
		v.Pipelines = pipelinesConcurrent
	}
	if u.GetCounted() {
		v.Size = &namespaceSizeView{CountedMsAgo: u.CountedMsAgo, Keys: u.Keys, Bytes: u.StorageBytes}
	}
	return v
}

func (v namespaceView) row() table.Row {
	var shard, keys, size any = v.Shard, "?", "?"
	if v.Spread {
		shard = "spread"
	}
	if v.Isolated {
		shard = fmt.Sprintf("%d, isolated", v.Shard)
	}
	if v.Size != nil {
		keys, size = v.Size.Keys, bytesText(v.Size.Bytes)
	}
	return table.Row{v.Name, v.stateText(), shard, v.Users, keys, size, fineRate(v.Reads), fineRate(v.Writes), fineRate(v.Work)}
}

func (v namespaceView) stateText() string {
	text := v.State
	if v.IsEtcd {
		text += ", etcd"
	}
	if v.Throttled {
		text += ", throttled"
	}
	return text
}

func (v namespaceView) eventsText() string {
	if v.Events == nil {
		return "the routers' default"
	}
	return cmp.Or(*v.Events, "none")
}

func (v namespaceView) show(out io.Writer) {
	layout := fmt.Sprintf("one shard (%d)", v.Shard)
	if v.Spread {
		layout = "spread over all shards"
	}
	if v.Isolated {
		layout += ", isolated"
	}
	if v.Spreading != nil {
		layout += "; being spread: " + v.Spreading.String()
	}
	size := "not counted yet"
	if v.Size != nil {
		size = fmt.Sprintf("%s, counted %s", v.Size, agoText(v.Size.CountedMsAgo))
	}
	for _, line := range [][2]string{
		{"namespace", v.Name},
		{"state", v.stateText()},
		{"layout", layout},
		{"pipelines", v.Pipelines},
		{"redis mode", v.RedisMode},
		{"events", v.eventsText()},
		{"prefix", v.KeyPrefix + " (database 0)"},
		{"clients", plural.Of(v.Users, "user") + ", " + plural.Of(v.Tokens, "token") + " of other users"},
		{"size", size},
		{"load", fmt.Sprintf("%s reads/s, %s writes/s, %s/s", fineRate(v.Reads), fineRate(v.Writes), bytesText(uint64(v.Bytes)))},
		{"work", fineRate(v.Work) + " request units/s"},
		{"quota", v.Quota.text()},
		{"eviction", v.evictionText()},
	} {
		fmt.Fprintf(out, "%-11s %s\n", line[0], line[1])
	}
	if v.Etcd != nil {
		fmt.Fprintf(out, "%-11s %s\n", "etcd", v.Etcd)
	}
	if v.Size != nil && len(v.Size.Databases) > 0 {
		fmt.Fprintln(out)
		rows := viewEach(v.Size.Databases, func(d databaseView) table.Row { return table.Row{d.Database, d.Keys, d.Expiring, bytesText(d.Bytes)} })
		grid(out, table.Row{"database", "keys", "expiring", "size"}, rows, "database", "keys", "expiring", "size")
	}
}

func (v namespaceView) evictionText() string {
	if v.Quota.Evict == "" {
		return "off"
	}
	return fmt.Sprintf("%s, %s evicted", v.Quota.Evict, plural.Of(v.Evicted, "key"))
}

func (s *namespaceSizeView) String() string {
	return fmt.Sprintf("%s (%s)", plural.Of(s.Keys, "key"), bytesText(s.Bytes))
}

func (q quotaLimitsView) text() string {
	var limits []string
	add := func(limit uint64, text string) {
		if limit > 0 {
			limits = append(limits, text)
		}
	}
	add(q.Requests, fmt.Sprintf("%d requests/s", q.Requests))
	add(q.Bytes, bytesText(q.Bytes)+"/s")
	add(q.Keys, plural.Of(q.Keys, "key"))
	add(q.Storage, bytesText(q.Storage)+" stored")
	add(q.Watches, fmt.Sprintf("%d watches", q.Watches))
	return cmp.Or(strings.Join(limits, ", "), "none")
}
