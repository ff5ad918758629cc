package console

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// The handlers in this file show traffic statistics and manage client connections. They pass each request to the
// router's service for load statistics (the field Config.Load). That service checks the caller's rights, filters the
// results, and writes the audit log.

// These are the most rows that the console shows in its traffic statistics and in its list of client connections.
const (
	loadRows   = 10
	clientRows = 50
)

func (c *Console) load(call *call) *kvpb.ErrorDetail {
	return call.replyMessage(c.config.Load.GetLoad(call.asCaller(), &loadpb.GetLoadRequest{Limit: loadRows}))
}

// clients takes a loadpb.ClientFilter in JSON as the parameter "filter".
func (c *Console) clients(call *call) *kvpb.ErrorDetail {
	filter := &loadpb.ClientFilter{}
	if err := protojson.Unmarshal([]byte(cmp.Or(call.r.URL.Query().Get("filter"), "{}")), filter); err != nil {
		return invalid("the filter is not a ClientFilter in JSON: load the page again")
	}
	return call.replyMessage(c.config.Load.ListClients(call.asCaller(), &loadpb.ListClientsRequest{Filter: filter, Limit: clientRows}))
}

func (c *Console) killClient(call *call) *kvpb.ErrorDetail {
	var client struct {
		Router   string `json:"router"`
		Protocol string `json:"protocol"`
		Addr     string `json:"addr"`
	}
	if d := call.decode(&client); d != nil {
		return d
	}
	if client.Router == "" || client.Protocol == "" || client.Addr == "" {
		return invalid("name the connection by router, protocol and addr")
	}
	filter := &loadpb.ClientFilter{Router: client.Router, Protocol: client.Protocol, Addr: client.Addr}
	resp, err := c.config.Load.KillClients(call.asCaller(), &loadpb.KillClientsRequest{Filter: filter})
	if missing := resp.GetCoverage().GetMissing(); len(missing) > 0 {
		return kvpb.Detail(kvpb.Reason_REASON_UNSPECIFIED, "router %s may still have this connection: %s", missing[0].Addr, missing[0].Why)
	}
	return call.replyMessage(resp, err)
}

func (c *call) asCaller() context.Context { return guard.With(c.r.Context(), c.caller) }

// replyMessage sends a protobuf message to the browser as JSON. If err is not nil, it sends nothing, and returns that
// error instead. In the JSON, 64-bit numbers become strings, and bytes become base64.
func (c *call) replyMessage(m proto.Message, err error) *kvpb.ErrorDetail {
	if d := kvpb.DetailOf(err); d != nil {
		return d
	}
	if err != nil {
		return kvpb.Detail(kvpb.Reason_REASON_UNSPECIFIED, "%v", err)
	}
	encoded, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(m)
	if err != nil {
		return kvpb.Detail(kvpb.Reason_REASON_FAULT, "encode the response: %v", err)
	}
	return c.send(encoded, "")
}
