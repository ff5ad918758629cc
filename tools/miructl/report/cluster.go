package report

import (
	"context"
	"sync"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/ident"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// query is a call to the leading placement driver. The call's response becomes a file in the archive.
type query struct {
	file string
	ask  func(*pdclient.Client, context.Context) (proto.Message, error)
	// The field "returns" holds a value of the response's type, and is used only by a test. The test checks that
	// allowedFields has a redaction rule for each sensitive field of that type.
	returns proto.Message
}

var queries = []query{
	newQuery("status.json", (*pdclient.Client).ClusterStatus),
	newQuery("stores.json", (*pdclient.Client).ListStores),
	newQuery("shards.json", func(pd *pdclient.Client, ctx context.Context) (*pdpb.ListShardsResponse, error) {
		return pd.ListShards(ctx)
	}),
	newQuery("settings.json", func(pd *pdclient.Client, ctx context.Context) (*pdpb.GetConfigResponse, error) {
		return pd.Placement().GetConfig(ctx)
	}),
	newQuery("operations.json", func(pd *pdclient.Client, ctx context.Context) (*pdpb.ListOperatorsResponse, error) {
		return pd.Placement().ListOperators(ctx, maxOperations)
	}),
	newQuery("schedulers.json", func(pd *pdclient.Client, ctx context.Context) (*pdpb.ListSchedulersResponse, error) {
		return pd.Placement().ListSchedulers(ctx)
	}),
}

func newQuery[M proto.Message](file string, ask func(*pdclient.Client, context.Context) (M, error)) query {
	var none M
	return query{file, func(pd *pdclient.Client, ctx context.Context) (proto.Message, error) { return ask(pd, ctx) }, none}
}

// result is the outcome of one query. A slice of results has the same order as the list of queries.
type result struct {
	response proto.Message
	err      error
}

// askDriver sends all queries for the diagnostic report to the placement driver. They run concurrently, so that an
// unavailable driver costs only one timeout in total.
func (c *collector) askDriver(ctx context.Context, endpoints []string) []result {
	results := make([]result, len(queries))
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	pd, err := c.findDriver(ctx, endpoints)
	if err != nil {
		for i := range results {
			results[i].err = err
		}
		return results
	}
	defer pd.Close()
	var group sync.WaitGroup
	for i, q := range queries {
		group.Go(func() { results[i].response, results[i].err = q.ask(pd, ctx) })
	}
	group.Wait()
	return results
}

func (c *collector) findDriver(ctx context.Context, endpoints []string) (*pdclient.Client, error) {
	if len(endpoints) == 0 {
		return nil, errNoEndpoint
	}
	login := c.config.Login
	return pdclient.Find(ctx, endpoints, pdclient.Options{Cluster: ident.ClusterID(c.clusterID), Credentials: c.creds, User: login.User, Secret: login.Secret})
}

// saveState writes the placement driver's responses to the diagnostic archive, with users' data hidden. Call
// findProcesses first. Otherwise the filter would not recognize the cluster's addresses in messages, and would hide
// them too.
func (c *collector) saveState(results []result, summary *Summary) {
	for i, r := range results {
		file := queries[i].file
		if r.err == nil {
			r.err = c.saveResponse(file, r.response, summary)
		}
		if r.err != nil {
			summary.Missing.add(file, c.explain(file, r.err))
		}
	}
}

func (c *collector) saveResponse(file string, response proto.Message, summary *Summary) error {
	c.filter.fields(response.ProtoReflect())
	if status, ok := response.(*pdpb.ClusterStatusResponse); ok {
		summary.Health = new(adminview.HealthOf(status))
	}
	text, err := protojson.MarshalOptions{Multiline: true, UseProtoNames: true}.Marshal(response)
	if err != nil {
		return err
	}
	return c.archive.add("cluster/"+file, append(text, '\n'))
}
