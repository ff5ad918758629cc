package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

func newTop(e *env) *cobra.Command {
	var limit uint32
	cmd := &cobra.Command{
		Use: "top", Short: "Show who causes load: shards, keys, prefixes, users, connections and slow requests", Args: cobra.NoArgs,
		Long: "Show the shards, keys, namespaces, users and connections with the most work on all routers, and the newest slow requests.\n" +
			"Work is in request units: a small get or put is one, and scans, large values and collections count for what they cost.\n" +
			"A scan, range deletion or watch counts for its prefix. To list all connections behind a row, use miructl client ls\n" +
			"with --key, --prefix or --of-user. Rates are estimated from samples of the last 10 to 20 seconds.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkLimit(limit); err != nil {
				return err
			}
			r, err := askRouter(cmd, e, func(ctx context.Context, c loadpb.LoadClient) (*loadpb.GetLoadResponse, error) {
				return c.GetLoad(ctx, &loadpb.GetLoadRequest{Limit: limit})
			})
			if err != nil {
				return err
			}
			view := viewTop(r)
			return e.show(cmd, view, view.show)
		},
	}
	cmd.Flags().Uint32Var(&limit, "limit", 10, "maximum `number` of rows in each table, up to 256")
	return cmd
}

type topView struct {
	Cluster    *usageView          `json:"cluster,omitempty"`
	Routers    []routerLoadView    `json:"routers"`
	Missing    []missingRouterView `json:"missing_routers"`
	Shards     []shardLoadView     `json:"shards"`
	Keys       []keyLoadView       `json:"keys"`
	Namespaces []namespaceLoadView `json:"namespaces"`
	Users      []usageView         `json:"users"`
	Clients    []clientLoadView    `json:"clients"`
	Slow       []slowRequestView   `json:"slow_requests"`
	// LeftOut says what the caller has no permission to see.
	LeftOut []string `json:"left_out"`
}

type ratesView struct {
	Work   float64 `json:"request_units_per_second"`
	Reads  float64 `json:"reads_per_second"`
	Writes float64 `json:"writes_per_second"`
	Bytes  float64 `json:"bytes_per_second"`
}

type routerLoadView struct {
	Addr string `json:"addr"`
	ratesView
	Connections    uint32 `json:"connections"`
	SampleInterval uint32 `json:"sample_interval"`
}

type shardLoadView struct {
	ID     uint64 `json:"id"`
	Leader uint64 `json:"leader_store,omitempty"`
	ratesView
}

type namespaceLoadView struct {
	Name string `json:"name"`
	ratesView
}

// keyNameView shows the name of a key, in the escaped text form of package kvtext.
type keyNameView struct {
	Key      string `json:"key,omitempty"`
	Cut      bool   `json:"key_cut,omitempty"`
	IsPrefix bool   `json:"is_prefix,omitempty"`
	// Etcd is the namespace, if this is a key of an etcd.
	Etcd string `json:"etcd,omitempty"`
}

type keyLoadView struct {
	keyNameView
	Shard uint64 `json:"shard"`
	ratesView
	Users []string `json:"users"`
	// TokenNames is indexed by user.
	TokenNames map[string][]string `json:"token_names,omitempty"`
	Clients    []clientLoadView    `json:"clients"`
}

type usageView struct {
	User string `json:"user,omitempty"`
	ratesView
	QuotaRequests uint64 `json:"quota_requests_per_second"`
	QuotaBytes    uint64 `json:"quota_bytes_per_second"`
	QuotaKeys     uint64 `json:"quota_keys"`
	Keys          uint64 `json:"keys"`
	QuotaStorage  uint64 `json:"quota_storage_bytes"`
	Storage       uint64 `json:"storage_bytes"`
	Throttled     bool   `json:"throttled"`

	Tokens []tokenLoadView `json:"tokens,omitempty"`
}

type tokenLoadView struct {
	Name string `json:"name"`
	ratesView
}

type slowRequestView struct {
	At     time.Time `json:"at"`
	Router string    `json:"router"`
	Call   string    `json:"call"`
	keyNameView
	User     string    `json:"user,omitempty"`
	Token    string    `json:"token_name,omitempty"`
	Client   string    `json:"client_addr,omitempty"`
	Shard    uint64    `json:"shard,omitempty"`
	Store    uint64    `json:"store,omitempty"`
	Outcome  string    `json:"outcome"`
	Attempts uint32    `json:"attempts"`
	TookUs   int64     `json:"took_us"`
	RouterUs int64     `json:"router_us"`
	WireUs   int64     `json:"wire_us"`
	StoreUs  int64     `json:"store_us"`
	Waited   *waitView `json:"waited,omitempty"`
}

func viewTop(r *loadpb.GetLoadResponse) topView {
	v := topView{
		Missing: viewMissing(r.Coverage), LeftOut: viewScope(r.Scope), Users: viewEach(r.Users, viewUsage),
		Routers: viewEach(r.Routers, func(l *loadpb.RouterLoad) routerLoadView {
			return routerLoadView{l.Addr, viewRates(l.Traffic), l.Connections, l.SampleInterval}
		}),
		Shards: viewEach(r.Shards, func(l *loadpb.ShardLoad) shardLoadView {
			return shardLoadView{l.Shard, l.LeaderStore, viewRates(l.Traffic)}
		}),
		Namespaces: viewEach(r.Namespaces, func(l *loadpb.NamespaceLoad) namespaceLoadView {
			return namespaceLoadView{l.Name, viewRates(l.Traffic)}
		}),
		Keys: viewEach(r.Keys, viewKeyLoad), Clients: viewEach(r.Clients, viewClientLoad),
		Slow: viewEach(r.SlowRequests, func(s *loadpb.SlowRequest) slowRequestView {
			return slowRequestView{
				At: time.UnixMilli(s.AtMs).UTC(), Router: s.Router, Call: s.Call, keyNameView: viewKeyName(s.Key), User: s.User, Client: s.ClientAddr,
				Token: s.TokenName, Shard: s.Shard, Store: s.Store, Outcome: s.Outcome, Attempts: s.Attempts,
				TookUs: s.TookUs, RouterUs: s.RouterUs, WireUs: s.WireUs, StoreUs: s.StoreUs, Waited: viewWait(s.Waited),
			}
		}),
	}
	if r.Cluster != nil {
		v.Cluster = new(viewUsage(r.Cluster))
	}
	return v
}

// viewEach converts each row to its view. It never returns nil, which JSON would show as null.
func viewEach[T, V any](rows []T, view func(T) V) []V {
	views := make([]V, len(rows))
	for i, row := range rows {
		views[i] = view(row)
	}
	return views
}

func viewScope(s *loadpb.Scope) []string {
	leftOut := []string{}
	switch {
	case !s.GetCluster():
		leftOut = append(leftOut, "the requests of other users")
	case !s.AllUsers:
		leftOut = append(leftOut, "the names of other users")
	}
	if !s.GetAllKeys() {
		leftOut = append(leftOut, "keys that you may not read")
	}
	return leftOut
}

func viewRates(t *loadpb.Traffic) ratesView {
	return ratesView{t.RequestUnits(), t.GetReadsPerSecond(), t.GetWritesPerSecond(), t.GetBytesPerSecond()}
}

func viewKeyName(k *loadpb.Key) keyNameView {
	return keyNameView{kvtext.Escape(k.GetPrefix()), int(k.GetLength()) > len(k.GetPrefix()), k.GetIsPrefix(), k.GetEtcd()}
}

func viewKeyLoad(l *loadpb.KeyLoad) keyLoadView {
	tokens := map[string][]string{}
	for _, u := range l.Users {
		if len(u.TokenNames) > 0 {
			tokens[u.User] = u.TokenNames
		}
	}
	return keyLoadView{
		viewKeyName(l.Key), l.Shard, viewRates(l.Traffic), viewEach(l.Users, (*loadpb.KeyUser).GetUser), tokens, viewEach(l.Clients, viewClientLoad),
	}
}

func viewUsage(u *loadpb.Usage) usageView {
	return usageView{
		u.User, viewRates(u.Traffic), u.QuotaRequestsPerSecond, u.QuotaBytesPerSecond,
		u.QuotaKeys, u.Keys, u.QuotaStorageBytes, u.StorageBytes, u.Throttled,
		viewEach(u.Tokens, func(t *loadpb.TokenLoad) tokenLoadView { return tokenLoadView{t.Name, viewRates(t.Traffic)} }),
	}
}

// show prints the view's tables, except those without rows.
func (v topView) show(out io.Writer) {
	separator := ""
	section := func(header table.Row, rows []table.Row) {
		if len(rows) > 0 {
			fmt.Fprint(out, separator)
			grid(out, header, rows, "connections", "shard", "work/s", "reads/s", "writes/s", "bytes/s", "took", "in router", "on wire", "in store")
			separator = "\n"
		}
	}
	section(table.Row{"router", "work/s", "reads/s", "writes/s", "bytes/s", "connections"}, viewEach(v.Routers, func(r routerLoadView) table.Row {
		return append(r.after(r.Addr), r.Connections)
	}))
	section(table.Row{"shard", "leader", "work/s", "reads/s", "writes/s", "bytes/s"}, viewEach(v.Shards, func(s shardLoadView) table.Row {
		if s.Leader == 0 {
			return s.after(s.ID, "-")
		}
		return s.after(s.ID, fmt.Sprintf("store %d", s.Leader))
	}))
	section(table.Row{"key", "shard", "work/s", "reads/s", "writes/s", "bytes/s", "users", "busiest connection"}, viewEach(v.Keys, keyLoadView.row))
	section(table.Row{"namespace", "work/s", "reads/s", "writes/s", "bytes/s"},
		viewEach(v.Namespaces, func(n namespaceLoadView) table.Row { return n.after(n.Name) }))
	var users []table.Row
	for _, u := range v.Users {
		users = append(users, u.row())
		for _, t := range u.Tokens {
			users = append(users, append(t.after("  token "+t.Name), "-"))
		}
	}
	if v.Cluster != nil {
		users = append(users, v.Cluster.row())
	}
	section(table.Row{"user", "work/s", "reads/s", "writes/s", "bytes/s", "quota used"}, users)
	clients := viewEach(v.Clients, func(c clientLoadView) table.Row {
		return append(c.after(c.text(), c.Protocol, loginText(c.User, c.TokenName)), c.Router)
	})
	section(table.Row{"connection", "protocol", "user", "work/s", "reads/s", "writes/s", "bytes/s", "router"}, clients)
	section(table.Row{"slow at (UTC)", "call", "key", "user", "shard", "outcome", "took", "in router", "on wire", "in store", "attempts", "waited longest for"},
		viewEach(v.Slow, slowRequestView.row))
	if separator == "" {
		fmt.Fprintln(out, "no recent requests")
	}
	if len(v.LeftOut) > 0 {
		fmt.Fprintf(out, "\nYour permissions leave out %s.\n", strings.Join(v.LeftOut, ", and "))
	}
}

// The method "after" builds a table row. It appends the work, reads, writes and bytes per second to the given cells.
func (r ratesView) after(cells ...any) table.Row {
	return append(cells, fineRate(r.Work), fineRate(r.Reads), fineRate(r.Writes), bytesText(uint64(r.Bytes)))
}

// fineRate formats a rate. Below 10 per second it shows one decimal, and it never rounds a positive rate to zero.
func fineRate(perSecond float64) string {
	if perSecond > 0 && perSecond < 10 {
		return fmt.Sprintf("%.1f", max(0.1, perSecond))
	}
	return rate(perSecond)
}

func (k keyNameView) text() string {
	text := cmp.Or(k.Key, "-")
	if k.Cut {
		text += "..."
	}
	var notes []string
	switch {
	case k.IsPrefix && k.Key == "":
		text = "all keys"
		notes = append(notes, "empty prefix")
	case k.IsPrefix:
		notes = append(notes, "prefix")
	}
	if k.Etcd != "" {
		notes = append(notes, "etcd "+k.Etcd)
	}
	if len(notes) == 0 {
		return text
	}
	return text + " (" + strings.Join(notes, ", ") + ")"
}

func (k keyLoadView) row() table.Row {
	shard, busiest := "-", "-"
	if k.Shard != 0 {
		shard = strconv.FormatUint(k.Shard, 10)
	}
	if len(k.Clients) > 0 {
		busiest = k.Clients[0].text()
	}
	logins := viewEach(k.Users, func(user string) string { return loginText(user, strings.Join(k.TokenNames[user], ", ")) })
	return append(k.after(k.text(), shard), cmp.Or(strings.Join(logins, ", "), "-"), busiest)
}

func loginText(user, tokenName string) string {
	if tokenName == "" {
		return cmp.Or(user, "-")
	}
	return user + " (token " + tokenName + ")"
}

func (u usageView) row() table.Row {
	var used []string
	add := func(amount float64, limit uint64, text string) {
		if limit > 0 {
			used = append(used, fmt.Sprintf("%.0f%% of %s", 100*amount/float64(limit), text))
		}
	}
	add(u.Reads+u.Writes, u.QuotaRequests, fmt.Sprint(u.QuotaRequests, " requests/s"))
	add(u.Bytes, u.QuotaBytes, bytesText(u.QuotaBytes)+"/s")
	add(float64(u.Keys), u.QuotaKeys, fmt.Sprint(u.QuotaKeys, " keys"))
	add(float64(u.Storage), u.QuotaStorage, bytesText(u.QuotaStorage)+" stored")
	if u.Throttled {
		used = append(used, "throttled")
	}
	return append(u.after(cmp.Or(u.User, "(cluster)")), cmp.Or(strings.Join(used, ", "), "no quota"))
}

func (s slowRequestView) row() table.Row {
	ms := func(us int64) string { return fmt.Sprint(us/1000, " ms") }
	return table.Row{
		s.At.Format(time.DateTime), s.Call, s.text(), loginText(s.User, s.Token), s.Shard, s.Outcome, ms(s.TookUs), ms(s.RouterUs), ms(s.WireUs), ms(s.StoreUs),
		s.Attempts, s.Waited.text(),
	}
}
