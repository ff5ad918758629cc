package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newClient(e *env) *cobra.Command {
	return group("client", "List and close the connections of clients on all routers", newClientLs(e), newClientKill(e))
}

// clientFlags holds the flags that select connections.
type clientFlags struct {
	filter            loadpb.ClientFilter
	key, prefix, etcd string
}

func addClientFlags(cmd *cobra.Command) *clientFlags {
	f := &clientFlags{}
	cmd.Flags().StringVar(&f.filter.User, "of-user", "", "only connections of this `user`")
	cmd.Flags().StringVar(&f.filter.Addr, "from", "", "only connections from this IP `address`, with or without a port")
	cmd.Flags().StringVar(&f.filter.Name, "name", "", "only connections with this `name`")
	cmd.Flags().StringVar(&f.filter.Protocol, "protocol", "", "only connections of this `protocol`: grpc, redis, http or etcd")
	cmd.Flags().StringVar(&f.filter.Router, "router", "", "only connections to the router with this `address`")
	cmd.Flags().StringVar(&f.key, "key", "", "only connections that have just used this `key`, as miructl top shows it")
	cmd.Flags().StringVar(&f.prefix, "prefix", "", "only connections that have just scanned, deleted or watched this `prefix`, as miructl top shows it")
	cmd.Flags().StringVar(&f.etcd, "of-etcd", "", "the `namespace` whose etcd has the key or prefix")
	cmd.MarkFlagsMutuallyExclusive("key", "prefix")
	return f
}

// parse refuses a flag with an empty value, which may come from an unset shell variable. The filter would otherwise match
// more clients than intended. Only a list may be of the empty prefix, which stands for scans of all keys.
func (f *clientFlags) parse(cmd *cobra.Command, onlyLists bool) (*loadpb.ClientFilter, error) {
	for _, name := range append([]string{"of-etcd"}, clientFilterFlags...) {
		if flag := cmd.Flags().Lookup(name); flag.Changed && flag.Value.String() == "" && (name != "prefix" || !onlyLists) {
			return nil, exit.Misuse(fmt.Errorf("--%s is empty: give a value, or leave it out", name))
		}
	}
	isPrefix := cmd.Flags().Changed("prefix")
	if f.key == "" && !isPrefix {
		if f.etcd != "" {
			return nil, exit.Misuse(errors.New("--of-etcd needs --key or --prefix: for all connections of etcds, use --protocol etcd"))
		}
		return &f.filter, nil
	}
	key, err := kvtext.Unescape([]byte(f.key + f.prefix))
	if err != nil {
		return nil, exit.Misuse(fmt.Errorf("the key or prefix is not written as miructl top shows it: %w", err))
	}
	f.filter.Key = &loadpb.Key{Prefix: key, IsPrefix: isPrefix, Etcd: f.etcd}
	return &f.filter, nil
}

var clientFilterFlags = []string{"of-user", "from", "name", "protocol", "router", "key", "prefix"}

func newClientLs(e *env) *cobra.Command {
	var limit uint32
	cmd := &cobra.Command{
		Use: "ls", Short: "List connections, those with the most work now first", Args: cobra.NoArgs,
		Long: "List the connections that match all given filters, those with the most work first. Work is in request units, as in\n" +
			"miructl top, and is estimated from samples of the last 10 to 20 seconds. With --key or --prefix only the work on that\n" +
			"key or prefix counts. The received and sent bytes are those since the connection was opened.",
	}
	flags := addClientFlags(cmd)
	cmd.Flags().Uint32Var(&limit, "limit", 100, "maximum `number` of connections to show, up to 5000")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		filter, err := flags.parse(cmd, true)
		if err := cmp.Or(err, checkLimit(limit)); err != nil {
			return err
		}
		return e.listClients(cmd, &loadpb.ListClientsRequest{Filter: filter, Limit: limit})
	}
	return cmd
}

func (e *env) listClients(cmd *cobra.Command, request *loadpb.ListClientsRequest) error {
	r, err := askRouter(cmd, e, func(ctx context.Context, c loadpb.LoadClient) (*loadpb.ListClientsResponse, error) {
		return c.ListClients(ctx, request)
	})
	if err != nil {
		return err
	}
	view := clientsView{viewEach(r.Clients, viewClient), r.Total, viewMissing(r.Coverage)}
	return e.show(cmd, view, view.show)
}

func newClientKill(e *env) *cobra.Command {
	var dryRun bool
	cmd := &cobra.Command{
		Use: "kill", Short: "Close the connections that match all given filters", Args: cobra.NoArgs,
		Long: "Close the connections that match all given filters. Their writes in flight may still take effect, and most\n" +
			"clients connect again: to keep one out, disable its user or set a quota.\n" +
			"Exit code 4: a router did not answer. Exit code 6: no connection matches.",
	}
	flags := addClientFlags(cmd)
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only list the connections")
	cmd.MarkFlagsOneRequired(clientFilterFlags...)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		filter, err := flags.parse(cmd, false)
		if err != nil {
			return err
		}
		if dryRun {
			return e.listClients(cmd, &loadpb.ListClientsRequest{Filter: filter})
		}
		return e.killClients(cmd, filter)
	}
	return cmd
}

func (e *env) killClients(cmd *cobra.Command, filter *loadpb.ClientFilter) error {
	r, err := askRouter(cmd, e, func(ctx context.Context, c loadpb.LoadClient) (*loadpb.KillClientsResponse, error) {
		return c.KillClients(ctx, &loadpb.KillClientsRequest{Filter: filter})
	})
	if err != nil {
		return err
	}
	view := killedView{r.Killed, viewMissing(r.Coverage)}
	if err := e.show(cmd, view, func(out io.Writer) { fmt.Fprintln(out, "closed", plural.Of(r.Killed, "connection")) }); err != nil {
		return err
	}
	switch {
	case len(view.Missing) > 0:
		return exit.Uncertain(fmt.Errorf("%s may still have such connections", plural.Of(len(view.Missing), "router")))
	case r.Killed == 0:
		return exit.Negative(errors.New("no connection matches: see miructl client ls"))
	}
	return nil
}

type killedView struct {
	Killed  uint32              `json:"killed"`
	Missing []missingRouterView `json:"missing_routers"`
}

type clientsView struct {
	Clients []clientView        `json:"clients"`
	Total   uint32              `json:"total"`
	Missing []missingRouterView `json:"missing_routers"`
}

// clientLoadView names a connection, and has its current rates.
type clientLoadView struct {
	Router    string `json:"router"`
	Protocol  string `json:"protocol"`
	Addr      string `json:"addr"`
	User      string `json:"user,omitempty"`
	TokenName string `json:"token_name,omitempty"`
	Name      string `json:"name,omitempty"`
	ratesView
}

type clientView struct {
	clientLoadView
	AgeMs       int64  `json:"age_ms"`
	IdleMs      int64  `json:"idle_ms"`
	Received    uint64 `json:"received_bytes"`
	Sent        uint64 `json:"sent_bytes"`
	ID          int64  `json:"id,omitempty"`
	Library     string `json:"library,omitempty"`
	LastCommand string `json:"last_command,omitempty"`
}

func viewClientLoad(c *loadpb.Client) clientLoadView {
	return clientLoadView{c.Router, c.Protocol, c.Addr, c.User, c.TokenName, c.Name, viewRates(c.Traffic)}
}

func viewClient(c *loadpb.Client) clientView {
	return clientView{viewClientLoad(c), c.AgeMs, c.IdleMs, c.ReceivedBytes, c.SentBytes, c.Id, c.Library, c.LastCommand}
}

func (c clientLoadView) text() string {
	if c.Name == "" {
		return c.Addr
	}
	return c.Addr + " (" + c.Name + ")"
}

func (v clientsView) show(out io.Writer) {
	if v.Total == 0 {
		fmt.Fprintln(out, "no connections")
		return
	}
	seconds := func(ms int64) string { return (time.Duration(ms/1000) * time.Second).String() }
	rows := viewEach(v.Clients, func(c clientView) table.Row {
		return table.Row{
			c.Router, c.Protocol, c.Addr, loginText(c.User, c.TokenName), fineRate(c.Work), fineRate(c.Reads + c.Writes),
			seconds(c.AgeMs), seconds(c.IdleMs), bytesText(c.Received), bytesText(c.Sent), cmp.Or(c.Name, "-"), cmp.Or(c.LastCommand, "-"),
		}
	})
	header := table.Row{"router", "protocol", "from", "user", "work/s", "requests/s", "age", "idle", "received", "sent", "name", "last command"}
	grid(out, header, rows, "work/s", "requests/s", "age", "idle", "received", "sent")
	if more := int(v.Total) - len(v.Clients); more > 0 {
		fmt.Fprintf(out, "and %d more: see miructl client ls --limit\n", more)
	}
}
