package rest

import (
	"cmp"
	"context"
	"encoding/base64"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// query parses URL parameters. It remembers the first error, so a handler can parse all parameters and then check
// once, with query.done.
type query struct {
	values url.Values
	known  []string
	err    *kvpb.ErrorDetail
}

func queryOf(r *http.Request) *query {
	values, err := url.ParseQuery(r.URL.RawQuery)
	q := &query{values: values}
	if err != nil {
		q.fail(invalid("the parameters do not parse: %v; escape %% as %%25 and & as %%26", err))
	}
	q.selectKeyspace(guard.From(r.Context()))
	return q
}

// selectKeyspace selects the caller's namespace and database from the URL parameters "namespace", "database" and "keys".
// Every route accepts these parameters.
func (q *query) selectKeyspace(caller *guard.Caller) {
	if namespace, database := q.values["namespace"], q.values["database"]; len(namespace)+len(database) > 0 {
		caller.Select(namespace, database, nil)
	}
	if keys := q.values["keys"]; len(keys) > 0 {
		caller.SelectFullKeys(keys)
	}
}

func (q *query) fail(d *kvpb.ErrorDetail) {
	if q.err == nil {
		q.err = d
	}
}

// read returns the text of a URL parameter without parsing it, and marks the name as one that the route accepts.
func (q *query) read(name string) (value string, given bool) {
	q.known = append(q.known, name)
	all, given := q.values[name]
	if len(all) > 1 {
		q.fail(invalid("the parameter %s is given %d times", name, len(all)))
	}
	if given {
		value = all[0]
	}
	return value, given
}

func (q *query) bytes(name string) []byte {
	value, _ := q.read(name)
	return []byte(value)
}

// flag parses a boolean parameter. Both ?name and ?name=true set it.
func (q *query) flag(name string) bool { return q.flagOr(name, false) }

func (q *query) flagOr(name string, otherwise bool) bool {
	value, given := q.read(name)
	if !given {
		return otherwise
	}
	if value == "" {
		return true
	}
	set, err := strconv.ParseBool(value)
	if err != nil {
		q.fail(invalid("the parameter %s is %q: give true or false", name, value))
	}
	return set
}

// token parses a page token in URL-safe base64.
func (q *query) token(name string) []byte {
	value, _ := q.read(name)
	token, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(value, "="))
	if err != nil {
		q.fail(invalid("the parameter %s does not parse: pass the previous page's token unchanged", name))
	}
	return token
}

func (q *query) uint(name string) uint64 {
	value, given := q.read(name)
	if !given {
		return 0
	}
	n, err := strconv.ParseUint(value, 10, 64)
	if err != nil {
		q.fail(invalid("the parameter %s is %q: give a whole number, 0 or more", name, value))
	}
	return n
}

func (q *query) int(name string, otherwise int64) int64 {
	value, given := q.read(name)
	if !given {
		return otherwise
	}
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil {
		q.fail(invalid("the parameter %s is %q: give a whole number of 64 bits", name, value))
	}
	return n
}

// duration parses a positive duration, such as 90s or 1h30m. A plain number counts as seconds.
func (q *query) duration(name string) time.Duration {
	value, given := q.read(name)
	if !given {
		return 0
	}
	d, ok := parseDuration(value)
	if !ok {
		q.fail(invalid("the parameter %s is %q: give a time such as 90s, 1h30m, or 90 for seconds", name, value))
	}
	return d
}

func parseDuration(s string) (time.Duration, bool) {
	if seconds, err := strconv.ParseInt(s, 10, 64); err == nil {
		return time.Duration(seconds) * time.Second, seconds > 0 && seconds <= int64(maxDuration/time.Second)
	}
	d, err := time.ParseDuration(s)
	return d, err == nil && d > 0
}

// expiry parses the URL parameters "ttl" and "keep_ttl". If neither is set, it returns nil, which means no expiry.
func (q *query) expiry() *kvpb.Expiry {
	ttl, keep := q.duration("ttl"), q.flag("keep_ttl")
	switch {
	case ttl > 0 && keep:
		q.fail(invalid("give ttl or keep_ttl, not both"))
	case ttl > 0:
		return expireIn(ttl)
	case keep:
		return &kvpb.Expiry{Is: &kvpb.Expiry_Keep{Keep: true}}
	}
	return nil
}

func expireIn(ttl time.Duration) *kvpb.Expiry {
	ms := max(1, uint64(ttl.Milliseconds()))
	return &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: ms}}
}

// stale parses the URL parameter "stale", the maximum age of the data that a read may return. It returns nil for a
// linearizable read.
func (q *query) stale() *kvpb.Stale {
	age := q.duration("stale")
	if age == 0 {
		return nil
	}
	return &kvpb.Stale{MaxAgeMs: uint32(min(max(1, age.Milliseconds()), math.MaxUint32))}
}

const maxDuration = time.Duration(1<<63 - 1)

// Call "done" after reading all URL parameters that the route supports. It returns the first parsing error. Any
// parameter that was not read is an error too, so that a typo is not silently ignored.
func (q *query) done() *kvpb.ErrorDetail {
	for name := range q.values {
		if !slices.Contains(q.known, name) && name != "namespace" && name != "database" && name != "keys" {
			q.fail(invalid("unknown parameter %q; this route accepts %s, namespace, database", name, strings.Join(q.known, ", ")))
		}
	}
	return q.err
}

// maxTimeout is the longest timeout that a client may request.
const maxTimeout = 10 * time.Minute

// withTimeout returns the request's context with a timeout. The duration comes from the URL parameter "timeout", and
// defaults to the given duration.
func (q *query) withTimeout(r *http.Request, otherwise time.Duration) (context.Context, context.CancelFunc) {
	d := cmp.Or(q.duration("timeout"), min(otherwise, maxTimeout))
	if d > maxTimeout {
		q.fail(invalid("the parameter timeout is %v, at most %v is allowed", d, maxTimeout))
	}
	return context.WithTimeout(r.Context(), d)
}
