package cli

import (
	"cmp"
	"errors"
	"io"
	"slices"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newQuota(e *env) *cobra.Command {
	return group("quota", "Limit the requests, bytes, keys, storage and watches of users, namespaces or the cluster",
		e.readAccess("ls", "List the quotas", e.showQuotas), newQuotaSet(e))
}

func newQuotaSet(e *env) *cobra.Command {
	var cluster bool
	var namespace string
	var requests, bytes, keys, storage, watches uint64
	var eviction evictionFlag
	cmd := &cobra.Command{
		Use: "set [USER]", Short: "Change a quota; 0 removes a limit", Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if (cluster || namespace != "") == (len(args) == 1) {
				return exit.Misuse(errors.New("give either a user, --namespace or --cluster"))
			}
			if eviction.given && namespace == "" {
				return exit.Misuse(errors.New("--evict needs --namespace: only a namespace can be a cache"))
			}
			choose := func(flag string, given, old uint64) uint64 {
				if cmd.Flags().Changed(flag) {
					return given
				}
				return old
			}
			changed := func(old *pdpb.Quota) *pdpb.Quota {
				return &pdpb.Quota{
					RequestsPerSecond: choose("requests", requests, old.GetRequestsPerSecond()),
					BytesPerSecond:    choose("bytes", bytes, old.GetBytesPerSecond()),
					Keys:              choose("keys", keys, old.GetKeys()),
					StorageBytes:      choose("storage", storage, old.GetStorageBytes()),
					Watches:           choose("watches", watches, old.GetWatches()),
					Eviction:          eviction.or(old.GetEviction()),
				}
			}
			if cluster {
				return e.editAccess(cmd, "changed the quota of the cluster", func(p *pdpb.AccessPolicy) error {
					p.Quota = changed(p.Quota)
					return nil
				})
			}
			if namespace != "" {
				return e.editAccess(cmd, "changed the quota of namespace "+namespace, onNamespace(namespace, func(n *pdpb.Namespace) error {
					n.Quota = changed(n.Quota)
					return nil
				}))
			}
			return e.editAccess(cmd, "changed the quota of user "+args[0], onUser(args[0], func(u *pdpb.User) error {
				u.Quota = changed(u.Quota)
				return nil
			}))
		},
	}
	cmd.Flags().BoolVar(&cluster, "cluster", false, "the quota of all clients together")
	addNamespaceFlag(cmd, &namespace, "the quota of all clients of the namespace with this `name`")
	cmd.MarkFlagsMutuallyExclusive("cluster", "namespace")
	cmd.Flags().Uint64Var(&requests, "requests", 0, "`requests` per second")
	cmd.Flags().Uint64Var(&bytes, "bytes", 0, "`bytes` per second, such as 20MiB")
	cmd.Flags().Uint64Var(&keys, "keys", 0, "`number` of keys")
	cmd.Flags().Uint64Var(&storage, "storage", 0, "`bytes` of stored keys, values and elements, such as 1GiB")
	cmd.Flags().Uint64Var(&watches, "watches", 0, "`number` of open watches")
	cmd.Flags().Func("evict", "the `policy` by which a namespace removes keys at --storage or --keys: allkeys-lru, volatile-lru or off", eviction.set)
	cmd.MarkFlagsOneRequired("requests", "bytes", "keys", "storage", "watches", "evict")
	return cmd
}

// changesQuotaOfCache reports whether an edit of the access policy changes or removes the quota of a cache. A cache
// is a namespace whose quota has eviction enabled.
func changesQuotaOfCache(before, after *pdpb.AccessPolicy) bool {
	return slices.ContainsFunc(before.Namespaces, func(n *pdpb.Namespace) bool {
		return access.Evicts(n.Quota) && !proto.Equal(n.Quota, access.Find(after.Namespaces, n.Name).GetQuota())
	})
}

type evictionFlag struct {
	policy pdpb.Eviction
	given  bool
}

func (f *evictionFlag) set(name string) (err error) {
	f.given = true
	f.policy, err = access.ParseEviction(name)
	return err
}

func (f *evictionFlag) or(old pdpb.Eviction) pdpb.Eviction {
	if f.given {
		return f.policy
	}
	return old
}

type quotaView struct {
	User      string `json:"user"` // empty for the quota of the cluster or of a namespace
	Namespace string `json:"namespace,omitempty"`
	quotaLimitsView
}

type quotaLimitsView struct {
	Requests uint64 `json:"requests_per_second"`
	Bytes    uint64 `json:"bytes_per_second"`
	Keys     uint64 `json:"keys"`
	Watches  uint64 `json:"watches"`
	Storage  uint64 `json:"storage_bytes"`
	Evict    string `json:"evict,omitempty"`
}

func viewQuotaLimits(q *pdpb.Quota) quotaLimitsView {
	v := quotaLimitsView{
		Requests: q.GetRequestsPerSecond(), Bytes: q.GetBytesPerSecond(),
		Keys: q.GetKeys(), Watches: q.GetWatches(), Storage: q.GetStorageBytes(),
	}
	if access.Evicts(q) {
		v.Evict = access.EvictionName(q.Eviction)
	}
	return v
}

func (e *env) showQuotas(cmd *cobra.Command, p *pdpb.AccessPolicy) error {
	quotas := []quotaView{{quotaLimitsView: viewQuotaLimits(p.Quota)}}
	for _, u := range p.Users {
		quotas = append(quotas, quotaView{User: u.Name, quotaLimitsView: viewQuotaLimits(u.Quota)})
	}
	// In JSON and YAML, put the namespaces' quotas in a separate list. Scripts find the cluster's quota in the list
	// "quotas" by looking for the entry without a user. A namespace's quota has no user either, and would confuse
	// them.
	ofNamespaces := viewEach(p.Namespaces, func(n *pdpb.Namespace) quotaView {
		return quotaView{Namespace: n.Name, quotaLimitsView: viewQuotaLimits(n.Quota)}
	})
	return e.show(cmd, map[string]any{"quotas": quotas, "namespaces": ofNamespaces}, func(out io.Writer) {
		rows := viewEach(slices.Concat(quotas, ofNamespaces), quotaView.row)
		grid(out, table.Row{"user", "requests/s", "bytes/s", "keys", "watches", "storage", "evict"}, rows, "requests/s", "bytes/s", "keys", "watches", "storage")
	})
}

func (v quotaView) row() table.Row {
	limit := func(n uint64, shown any) any {
		if n == 0 {
			return "unlimited"
		}
		return shown
	}
	owner := cmp.Or(v.User, "(cluster)")
	if v.Namespace != "" {
		owner = "(namespace " + v.Namespace + ")"
	}
	return table.Row{
		owner, limit(v.Requests, v.Requests), limit(v.Bytes, bytesText(v.Bytes)), limit(v.Keys, v.Keys), limit(v.Watches, v.Watches),
		limit(v.Storage, bytesText(v.Storage)), cmp.Or(v.Evict, "off"),
	}
}
