package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/ident"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newShard(e *env) *cobra.Command {
	ls := &cobra.Command{
		Use:   "ls",
		Short: "List the shards",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				answer, err := pd.ListShards(ctx)
				if err != nil {
					return e.Explain(err)
				}
				view := viewShards(answer.Shards)
				return e.show(cmd, view, view.show)
			})
		},
	}
	byKey := &cobra.Command{
		Use:   "key KEY",
		Short: "Show the shard and the leader for a key",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				shard, err := e.findShard(ctx, pd, args[0], nil)
				if err != nil {
					return err
				}
				view := viewPlace(args[0], shard)
				return e.show(cmd, view, view.show)
			})
		},
	}
	var key string
	get := &cobra.Command{
		Use:   "get (ID | --key KEY)",
		Short: "Show one shard and its replicas",
		Long:  "Show one shard and its replicas: by its id, or by a key that it holds.",
		Args: func(cmd *cobra.Command, args []string) error {
			if byKey := cmd.Flags().Changed("key"); byKey == (len(args) == 1) || len(args) > 1 {
				return errors.New("name one shard: by its id, or by --key")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				shard, err := e.findShard(ctx, pd, key, args)
				if err != nil {
					return err
				}
				view := viewShard(shard)
				return e.show(cmd, view, view.show)
			})
		},
	}
	get.Flags().StringVar(&key, "key", "", "a key that the shard holds")
	return group("shard", "Inspect, move, split and recover shards",
		append([]*cobra.Command{ls, get, byKey, newShardSplit(e), newShardRecover(e), newShardRebuild(e)}, shardAdminCommands(e)...)...)
}

// findShard returns the status of one shard. If args holds a shard ID, that selects the shard. Otherwise findShard
// selects the shard that holds the given key.
func (e *env) findShard(ctx context.Context, pd *pdclient.Client, key string, args []string) (*pdpb.ShardStatus, error) {
	var ids []ident.ShardID
	if len(args) == 1 {
		id, err := strconv.ParseUint(args[0], 10, 64)
		if err != nil || id == 0 {
			return nil, exit.Misuse(fmt.Errorf("%q is no shard id: miructl shard ls shows them, and --key finds one by a key", args[0]))
		}
		ids = append(ids, ident.ShardID(id))
	}
	answer, err := pd.ListShards(ctx, ids...)
	if err != nil {
		return nil, e.Explain(err)
	}
	hash := partition.Of([]byte(key))
	for _, s := range answer.Shards {
		if len(ids) > 0 || hashesOf(s).Contains(hash) {
			return s, nil
		}
	}
	if len(ids) > 0 {
		return nil, exit.Negative(fmt.Errorf("there is no shard %d", ids[0]))
	}
	return nil, exit.Negative(fmt.Errorf("no shard holds %q (hash %08x) yet: miructl cluster status says what the cluster waits for", key, uint32(hash)))
}

// placeView shows a key's hash, and the shard that holds the key.
type placeView struct {
	Key    string    `json:"key"` // the key, with special bytes written as backslash escapes
	Hash   string    `json:"hash"`
	Shard  uint64    `json:"shard"`
	Leader string    `json:"leader"`
	In     shardView `json:"in"`
}

func viewPlace(key string, s *pdpb.ShardStatus) placeView {
	in := viewShard(s)
	return placeView{
		Key: kvtext.Escape([]byte(key)), Hash: fmt.Sprintf("%08x", uint32(partition.Of([]byte(key)))),
		Shard: in.ID, Leader: in.leaderText(), In: in,
	}
}

func (v placeView) show(out io.Writer) {
	others := v.In.othersText()
	if others != "" {
		others = "; others: " + others
	}
	fmt.Fprintf(out, "%s (hash %s) is in shard %d; leader: %s%s\n", v.Key, v.Hash, v.Shard, v.Leader, others)
	if v.In.Outage != "" {
		fmt.Fprintf(out, "! down: %s\n", v.In.Outage)
	}
}
