package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// These are the values of --pipelines, and of the router's flag --redis-pipelines. With "ordered", pipelined Redis
// commands take effect in the order sent. With "concurrent", commands on different keys may overtake each other.
const (
	pipelinesOrdered    = "ordered"
	pipelinesConcurrent = "concurrent"
)

// These are the values of --redis-mode. They match the field redis_mode in the reply to INFO.
const (
	redisStandalone = "standalone"
	redisCluster    = "cluster"
)

func newNamespace(e *env) *cobra.Command {
	return group("namespace", "Manage namespaces, each of which replaces one Redis server or one etcd",
		newNamespaceCreate(e), newNamespaceLs(e), newNamespaceShow(e), newNamespaceSet(e), newNamespaceIsolate(e), newNamespaceSpread(e),
		newNamespaceJump(e), newNamespaceRemove(e))
}

func newNamespaceCreate(e *env) *cobra.Command {
	var spread, ownShard, isEtcd bool
	var user firstUser
	var pipelines, redisMode string
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Create a namespace with 16 databases and its own channels", Args: cobra.ExactArgs(1),
		Long: `Create a namespace with 16 databases and its own channels. By default it lives in
one shard, where commands cost least. Its name decides
which, and with --own-shard no other namespace is there. With --spread it can
outgrow a shard. miructl namespace spread does that later, while it serves.
With --etcd it is a whole etcd, which routers serve on --etcd-addr. As in etcd,
it may store 2 GiB, which miructl quota set changes.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := keyspace.CheckName(args[0]); err != nil {
				return exit.Misuse(err)
			}
			if user.ca == "" && cmd.Flags().Changed("with-cert") {
				return exit.Misuse(errors.New("--with-cert is empty: give the directory with the cluster's CA, such as miruvor-cluster"))
			}
			n := &pdpb.Namespace{Name: args[0], Spread: spread, Etcd: isEtcd}
			if isEtcd {
				n.Quota = access.NewEtcdQuota()
			}
			if err := setPipelines(n, pipelines); err != nil {
				return err
			}
			if err := setRedisMode(n, redisMode); err != nil {
				return err
			}
			if err := e.prepareUser(cmd.Context(), n, &user); err != nil {
				return err
			}
			if user.ca != "" {
				if exists, err := e.showExistingTenant(cmd, n.Name, user); exists || err != nil {
					return err
				}
			}
			if err := e.checkNamespaceUnused(cmd.Context(), n); err != nil {
				return err
			}
			if err := e.checkIsolationsKept(cmd.Context(), n); err != nil {
				return err
			}
			if ownShard {
				return e.createInOwnShard(cmd, n, user)
			}
			if err := e.createNamespace(cmd, n, user, "created namespace "+n.Name); err != nil {
				return err
			}
			e.sayNeighbours(cmd, n.Name)
			return nil
		},
	}
	cmd.Flags().BoolVar(&spread, "spread", false, "spread the keys over all shards")
	cmd.Flags().BoolVar(&ownShard, "own-shard", false, "first split a shard, so that the namespace shares none with another")
	cmd.Flags().BoolVar(&user.withToken, "with-user", false, "add a user of the same name that reads and writes there, and print its token")
	cmd.Flags().BoolVar(&isEtcd, "etcd", false, "make it an etcd, with its own revisions, watches and leases")
	cmd.Flags().StringVar((*string)(&user.ca), "with-cert", "",
		"add a user of the same name to an etcd, issue its certificate with the cluster's CA in this `directory`, and print the flags for a Kubernetes API server")
	cmd.MarkFlagsMutuallyExclusive("with-user", "with-cert")
	cmd.MarkFlagsMutuallyExclusive("spread", "own-shard")
	cmd.MarkFlagsMutuallyExclusive("spread", "etcd")
	addPipelinesFlag(cmd, &pipelines)
	cmd.Flags().StringVar(&redisMode, "redis-mode", redisStandalone, redisModeUsage)
	return cmd
}

func newNamespaceSet(e *env) *cobra.Command {
	var pipelines, events, redisMode string
	var history time.Duration
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Change a namespace's keyspace events, Redis mode or pipelines, or an etcd's history", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("etcd-history") {
				return e.setEtcdHistory(cmd, args[0], history)
			}
			classes := &events
			if events == "default" {
				classes = nil
			} else if err := access.CheckKeyspaceEvents(events); err != nil {
				return exit.Misuse(err)
			}
			return e.editAccess(cmd, "changed namespace "+args[0], onNamespace(args[0], func(n *pdpb.Namespace) error {
				if cmd.Flags().Changed("keyspace-events") {
					n.KeyspaceEvents = classes
				}
				if cmd.Flags().Changed("redis-mode") {
					if err := setRedisMode(n, redisMode); err != nil {
						return err
					}
				}
				if !cmd.Flags().Changed("pipelines") {
					return nil
				}
				return setPipelines(n, pipelines)
			}))
		},
	}
	addPipelinesFlag(cmd, &pipelines)
	cmd.Flags().StringVar(&events, "keyspace-events", "",
		"the `classes` of Redis's notify-keyspace-events, such as KEA; '' sends none, and default follows the routers' flag")
	cmd.Flags().StringVar(&redisMode, "redis-mode", "", redisModeUsage)
	cmd.Flags().DurationVar(&history, "etcd-history", etcd.DefaultHistoryMs*time.Millisecond, "how long an etcd keeps the revisions that no client has compacted")
	cmd.MarkFlagsOneRequired("pipelines", "keyspace-events", "redis-mode", "etcd-history")
	for _, redisFlag := range []string{"pipelines", "keyspace-events", "redis-mode"} {
		cmd.MarkFlagsMutuallyExclusive("etcd-history", redisFlag)
	}
	return cmd
}

func addPipelinesFlag(cmd *cobra.Command, mode *string) {
	cmd.Flags().StringVar(mode, "pipelines", "",
		"`mode` of pipelined commands on different keys of a spread namespace: ordered, as in Redis and by default, or concurrent, in any order")
}

func setPipelines(n *pdpb.Namespace, mode string) error {
	switch {
	case mode != "" && mode != pipelinesOrdered && mode != pipelinesConcurrent:
		return exit.Misuse(fmt.Errorf("--pipelines is %q: give %s or %s", mode, pipelinesOrdered, pipelinesConcurrent))
	case mode == pipelinesConcurrent && !n.Spread:
		return exit.Misuse(fmt.Errorf("--pipelines=%s needs a spread namespace: one shard always keeps the order", mode))
	}
	n.OrderedPipelines, n.ConcurrentPipelines = mode == pipelinesOrdered, mode == pipelinesConcurrent
	return nil
}

const redisModeUsage = "`mode` that Redis clients see: standalone, or cluster, which needs routers with --sentinel-master-addr"

func setRedisMode(n *pdpb.Namespace, mode string) error {
	if mode != redisStandalone && mode != redisCluster {
		return exit.Misuse(fmt.Errorf("--redis-mode is %q: give %s or %s", mode, redisStandalone, redisCluster))
	}
	n.RedisCluster = mode == redisCluster
	return nil
}

// checkNamespaceUnused refuses a new namespace if keys already exist under its prefix.
func (e *env) checkNamespaceUnused(ctx context.Context, n *pdpb.Namespace) error {
	listed, err := e.ListNamespaces(ctx)
	if err != nil {
		return err
	}
	if listed.Obstacle != "" {
		return exit.Refusal(fmt.Errorf("%s", listed.Obstacle))
	}
	if old := admin.FindNamespace(listed, n.Name); old != nil {
		return admin.NamespaceExists(old.Namespace)
	}
	prefix := access.NamespaceOf(n).Prefix()
	return e.WithKV(ctx, func(ctx context.Context, kv *client.Client) error {
		for record, err := range kv.Scan(ctx, client.Range{Prefix: prefix, KeysOnly: true, Limit: 2}) {
			if err != nil {
				return err
			}
			if n.Etcd && etcd.IsHead(record.Key) { // An interrupted creation has left it.
				continue
			}
			return exit.Negative(fmt.Errorf("namespace %s would inherit keys such as %.64q: remove them with miructl kv del-range --prefix '%s'",
				n.Name, record.Key, prefix))
		}
		return nil
	})
}

// onNamespace returns a function that finds the named namespace in an access policy, and calls edit on that
// namespace. The function fails if the namespace does not exist.
func onNamespace(name string, edit func(*pdpb.Namespace) error) func(*pdpb.AccessPolicy) error {
	return func(p *pdpb.AccessPolicy) error {
		n := access.Find(p.Namespaces, name)
		if n == nil {
			return admin.NoSuch("namespace", name)
		}
		return edit(n)
	}
}

// addNamespaceFlag adds --namespace. The flag refuses an empty name, which may come from an unset shell variable and
// would select the root namespace.
func addNamespaceFlag(cmd *cobra.Command, name *string, usage string) {
	cmd.Flags().Func("namespace", usage, func(given string) error {
		*name = given
		return keyspace.CheckName(given)
	})
}
