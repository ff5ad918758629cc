package console

import (
	"net/netip"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/etcd"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// etcdRows is the most keys of an etcd in one response. The page shows one less, and so learns whether more follow.
const etcdRows = 101

// etcdRecord has the fields of a record of the HTTP API, and those that only an etcd has.
type etcdRecord struct {
	Key            []byte    `json:"key_base64"`
	Value          []byte    `json:"value_base64,omitempty"`
	Version        int64     `json:"version,string"`
	Expires        time.Time `json:"expires,omitzero"`
	CreateRevision int64     `json:"create_revision,string"`
	ModRevision    int64     `json:"mod_revision,string"`
	// Lease is hexadecimal, as in etcdctl.
	Lease string `json:"lease,omitempty"`
}

// etcdKeys returns the parameter "key" with its value, or else the first keys from "start" up to "end".
func (c *Console) etcdKeys(call *call) *kvpb.ErrorDetail {
	query := call.r.URL.Query()
	caller, d := c.etcdCaller(call, query.Get("namespace"))
	if d != nil {
		return d
	}
	ctx := guard.With(call.r.Context(), caller)
	var keys []etcd.Browsed
	if query.Has("key") {
		keys, d = c.config.Etcds.BrowseKey(ctx, []byte(query.Get("key")))
	} else {
		keys, d = c.config.Etcds.BrowseRange(ctx, []byte(query.Get("start")), []byte(query.Get("end")), etcdRows)
	}
	if d != nil {
		return d
	}
	records := make([]etcdRecord, len(keys))
	for i, k := range keys {
		records[i] = etcdRecord{Key: k.Key, Value: k.Value, Version: k.Version, CreateRevision: k.CreateRevision, ModRevision: k.ModRevision}
		if k.Lease != 0 {
			records[i].Lease = strconv.FormatInt(k.Lease, 16)
			records[i].Expires = time.UnixMilli(c.config.Now().UnixMilli() + int64(k.TTLMs)).UTC()
		}
	}
	return call.reply(map[string]any{"records": records})
}

// etcdCaller returns the caller as a client of the etcd in a namespace, which is its own if the name is empty.
//
// A default namespace moves a user's grants into that namespace. On etcd's port the operator chooses it, but here the
// user does. So another namespace is open only to a user that may read all of it anyway.
func (c *Console) etcdCaller(call *call, name string) (*guard.Caller, *kvpb.ErrorDetail) {
	viewer, d := call.caller.View(call.action)
	if d != nil {
		return nil, d
	}
	remote, _ := netip.ParseAddrPort(call.r.RemoteAddr) // only the audit log uses it
	caller := c.config.Guard.NewCaller(protocol.Etcd, remote)
	if own, _ := call.caller.Namespace(); name != "" && name != own.Name {
		record := c.config.Guard.Policy().Namespace(name)
		if !own.IsRoot() || record == nil || !viewer.SeesKey(access.NamespaceOf(record).Prefix(), true) {
			return nil, call.deny("this namespace does not exist, or this user may not read all of it: log in as a user of the etcd")
		}
		caller.SetDefaultNamespace(name)
	}
	caller.Present(call.r.TLS, call.authorization)
	return caller, nil
}
