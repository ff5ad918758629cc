// Package redislimit names the limits that Miruvor has and Redis lacks. An application that was written for Redis does
// not expect a refusal at one, so it may retry for ever or drop its work. Routers count these refusals, and the
// placement driver explains them in the cluster's health. Quotas and overload are not such limits: they have reports of
// their own.
//
// A refusal names its limit where it is made (L15): an error by [Limit.Errorf] or [Limit.Wrap], and an ErrorDetail by
// [Limit.Detail] or [Limit.Mark]. [Of] reads the name.
//
// The package has no state, and imports only protocols.
package redislimit

import (
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Limit is the name of a limit, as errors, stored replies, metrics, logs and the routers' reports give it.
type Limit string

// docs/operations/troubleshooting.md explains each limit.
const (
	Key     Limit = "key"
	Value   Limit = "value"
	Member  Limit = "member"
	Request Limit = "request"
	Reply   Limit = "reply"
	Work    Limit = "work"
	Commit  Limit = "commit"
	Time    Limit = "time"
	Memory  Limit = "memory"
	Script  Limit = "script"
	Level   Limit = "level"
	Other   Limit = "other"
)

// MaxTextBytes is more than any refusal at a limit has.
const MaxTextBytes = 400

// Errorf returns a refusal at the limit.
func (l Limit) Errorf(format string, args ...any) error { return l.Wrap(fmt.Errorf(format, args...)) }

// Wrap returns an error that has the text of err and names the limit. The empty Limit returns err itself.
func (l Limit) Wrap(err error) error {
	if l == "" {
		return err
	}
	return &refusal{err, l}
}

type refusal struct {
	error
	limit Limit
}

func (r *refusal) Unwrap() error { return r.error }

// Detail returns a refusal at the limit. Its reason is UNIMPLEMENTED for [Level], and otherwise TOO_LARGE.
func (l Limit) Detail(format string, args ...any) *kvpb.ErrorDetail {
	reason := kvpb.Reason_REASON_TOO_LARGE
	if l == Level {
		reason = kvpb.Reason_REASON_UNIMPLEMENTED
	}
	return l.Mark(kvpb.Detail(reason, format, args...))
}

// Mark names the limit in d, and returns d.
func (l Limit) Mark(d *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	d.Limit = string(l)
	return d
}

// Of returns the limit that an error names, or "".
func Of(err error) Limit {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.limit
	}
	return Limit(kvpb.DetailOf(err).GetLimit())
}

type row struct {
	limit          Limit
	bounds, remedy string
}

const findKeys = "`miructl kv biggest` lists the largest keys"

var rows = []row{
	{Key, "the length of a key", "use keys of 1 B to 4 KiB"},
	{Value, "the size of a value", "split or compress the value, or store it elsewhere and pass a reference"},
	{Member, "the size of a field, member or name", "use a shorter one"},
	{Request, "the size of a command or transaction", "send less at once"},
	{Reply, "the size of a reply", "read in ranges or batches, or raise --memory of routers that have under 2 GiB; " + findKeys},
	{Work, "the work of one command", "use fewer elements at once; " + findKeys},
	{Commit, "what one script or command writes", "work in batches, or use a namespace of one shard, which allows more"},
	{Time, "the time of a script or command", "work in batches"},
	{Memory, "the memory for one script or command", "raise --memory of the routers or stores, or work in batches"},
	{Script, "the size or nesting of a script", "pass data as arguments, and nest less deeply"},
	{Level, "what the cluster's feature level allows", "run `miructl cluster level raise`"},
	{Other, "a size or count", "follow the advice in the error"},
}

// All lists the limits.
func All() (all []Limit) {
	for _, r := range rows {
		all = append(all, r.limit)
	}
	return all
}

// Known returns the limit, or [Other] for a limit of a later release.
func (l Limit) Known() Limit {
	if slices.ContainsFunc(rows, func(r row) bool { return r.limit == l }) {
		return l
	}
	return Other
}

// Explain says what the limit bounds, and how to stay within it.
func (l Limit) Explain() (bounds, remedy string) {
	r := rows[slices.IndexFunc(rows, func(r row) bool { return r.limit == l.Known() })]
	return r.bounds, r.remedy
}
