package access

import (
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Changes describes how two access policies differ, one line per namespace, role or user, without secrets.
func Changes(from, to *pdpb.AccessPolicy) (lines []string) {
	if from.Enabled != to.Enabled {
		lines = append(lines, fmt.Sprintf("set authentication: enabled=%t", to.Enabled))
	}
	if !proto.Equal(from.Quota, to.Quota) {
		lines = append(lines, "set cluster quota: "+describeQuota(to.Quota))
	}
	if !sameEvents(from.KeyspaceEvents, to.KeyspaceEvents) {
		lines = append(lines, "change the root:"+describeEvents(to.KeyspaceEvents))
	}
	lines = append(lines, changes("namespace", from.Namespaces, to.Namespaces, func(n *pdpb.Namespace) string {
		return fmt.Sprintf("spread=%t ordered_pipelines=%t removing=%t quota=[%s]", n.Spread, !HasConcurrentPipelines(n), n.Removing, describeQuota(n.Quota)) +
			describeEvents(n.KeyspaceEvents) + describeRedisCluster(n) + describeEtcd(n) + describeSpreading(n) + describeRestoring(n)
	})...)
	lines = append(lines, changes("role", from.Roles, to.Roles, func(r *pdpb.AccessRole) string {
		return fmt.Sprintf("grants=%v", DescribeGrants(r.Grants))
	})...)
	return append(lines, changes("user", from.Users, to.Users, describeUser)...)
}

type namedMessage interface {
	comparable
	proto.Message
	GetName() string
}

func changes[T namedMessage](kind string, from, to []T, describe func(T) string) (lines []string) {
	var none T
	for _, item := range to {
		if old := Find(from, item.GetName()); old == none {
			lines = append(lines, fmt.Sprintf("add %s %s: %s", kind, item.GetName(), describe(item)))
		} else if !proto.Equal(old, item) {
			lines = append(lines, fmt.Sprintf("change %s %s: %s", kind, item.GetName(), describe(item)))
		}
	}
	for _, old := range from {
		if Find(to, old.GetName()) == none {
			lines = append(lines, fmt.Sprintf("remove %s %s", kind, old.GetName()))
		}
	}
	return lines
}

func describeUser(u *pdpb.User) string {
	line := fmt.Sprintf("disabled=%t anonymous=%t roles=%v grants=%v password_ids=%v token_ids=%v certificates=%q quota=[%s]",
		u.Disabled, u.Anonymous, u.Roles, DescribeGrants(u.Grants), ids(u.Passwords), ids(u.Tokens), u.Certificates, describeQuota(u.Quota))
	if u.Namespace != "" {
		line += " namespace=" + u.Namespace
	}
	return line
}

func ids(secrets []*pdpb.Secret) (all []string) {
	for _, s := range secrets {
		id := s.Id
		if s.Namespace != "" {
			id += "(namespace=" + s.Namespace + ")"
		}
		all = append(all, id)
	}
	return all
}

func describeQuota(q *pdpb.Quota) string {
	text := fmt.Sprintf("requests=%d bytes=%d keys=%d watches=%d storage=%d",
		q.GetRequestsPerSecond(), q.GetBytesPerSecond(), q.GetKeys(), q.GetWatches(), q.GetStorageBytes())
	if Evicts(q) {
		text += " evict=" + EvictionName(q.Eviction)
	}
	return text
}

// DescribeGrants returns one line of text for each grant, for example `read,write on keys "app/"*`.
func DescribeGrants(grants []*pdpb.Grant) []string {
	lines := []string{}
	for _, g := range grants {
		// If a grant gives no rights, print it as a note. ACL SETUSER creates such grants to keep the original text
		// of its rules, in g.Prefix.
		if RightsOf(g) == 0 {
			lines = append(lines, fmt.Sprintf("note %q", g.Prefix))
			continue
		}
		kind, name := "keys", strconv.Quote(string(g.Prefix))
		if g.Channel {
			kind = "channels"
		}
		scope := kind + " " + name + "*"
		if g.Exact {
			scope = strings.TrimSuffix(kind, "s") + " " + name
		} else if len(g.Prefix) == 0 {
			scope = "all " + kind
		}
		lines = append(lines, fmt.Sprintf("%v on %s", RightsOf(g), scope))
	}
	return lines
}
