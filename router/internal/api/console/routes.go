package console

import (
	"context"
	"net/url"
	"strings"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/rest"
)

const apiPath = rest.ConsolePath + "api/"

// audience says which callers may use a route. The zero value is the strictest: only administrators.
type audience int

const (
	forAdministrators audience = iota // for administrators, and only if Options.Actions allows changes
	forMonitors
	forUsers // any authenticated caller; the handler itself checks the permissions on keys and connections
	forAll
)

// route is one endpoint of the console's API. Its handler either writes a response or returns an error, never both.
type route struct {
	method, path string
	needs        audience
	serve        func(*call) *kvpb.ErrorDetail
}

func (c *Console) routes() []route {
	return []route{
		{"GET", "session", forAll, c.describeSession},
		{"POST", "session", forAll, c.login},
		{"DELETE", "session", forAll, c.logout},

		{"GET", "cluster", forMonitors, c.cluster},
		{"GET", "events", forMonitors, c.events},
		{"GET", "shards/{id}", forMonitors, c.shard},
		{"GET", "shards/{id}/why", forMonitors, c.whyShard},
		{"GET", "stores/{id}/why", forMonitors, c.whyStore},

		{"POST", "actions/transfer", forAdministrators, c.act(c.transfer)},
		{"POST", "actions/move", forAdministrators, c.act(c.move)},
		{"POST", "actions/split", forAdministrators, c.act(c.split)},
		{"POST", "actions/drain", forAdministrators, c.act(c.drain)},
		{"POST", "actions/undrain", forAdministrators, c.act(c.undrain)},

		{"GET", "load", forUsers, c.load},
		{"GET", "namespaces", forUsers, c.namespaces},
		{"GET", "clients", forUsers, c.clients},
		{"POST", "clients/kill", forAdministrators, c.killClient},

		{"GET", "keyspace", forUsers, c.describeKeyspace},
		{"GET", "etcd", forUsers, c.etcdKeys},
		{"GET", "v1/scan", forUsers, forward},
		{"GET", "v1/collection", forUsers, forward},
		{"POST", "v1/batch", forUsers, forward},
		{"GET", "v1/watch", forUsers, forward},
	}
}

// maxForwardTime limits the duration of each call that the console forwards to the HTTP API. Without the limit, a
// watch could continue long after its user had logged out. If a watch reaches the limit, the browser resumes it with
// a new call.
const maxForwardTime = 5 * time.Minute

// forward passes a call to the router's HTTP API, with the caller's own credentials. The same permissions, quotas and
// limits therefore apply as in a direct call of that API.
func forward(c *call) *kvpb.ErrorDetail {
	ctx, cancel := context.WithTimeout(c.r.Context(), maxForwardTime)
	defer cancel()
	r := c.r.Clone(ctx)
	r.URL.Path = "/" + strings.TrimPrefix(r.URL.Path, apiPath)
	r.URL.RawPath = ""
	if r.URL.Path == "/v1/collection" {
		moveKeyToPath(r.URL)
	}
	r.Header.Set("Authorization", c.authorization)
	c.host.ServeAPI(c.w, r)
	return nil
}

// moveKeyToPath appends the parameter "key" to the path. The page cannot do that itself, because a browser removes the
// segments "." and "..", even if they are escaped.
func moveKeyToPath(u *url.URL) {
	query := u.Query()
	key := query.Get("key")
	query.Del("key")
	u.RawQuery = query.Encode()
	u.RawPath = u.Path + "/" + strings.ReplaceAll(url.PathEscape(key), ".", "%2E")
	u.Path += "/" + key
}
