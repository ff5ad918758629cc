package resp

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

var errTooManyNames = redislimit.Other.Errorf(
	"ERR a router has more than %d bytes of such names: give a narrower pattern, or see INFO stats", pubsub.MaxListBytes)

// pubsubCommand returns the definition of PUBSUB. This command reports the subscriptions on all routers. It shows
// only the channels to which the user may subscribe.
func pubsubCommand() command {
	sub := func(name string, arity int, since, summary string, run func(*conn, *wire.Writer, [][]byte)) command {
		return command{
			Row: commands.Row{
				Name: "pubsub|" + name, Arity: arity, Flags: "pubsub loading stale", Categories: "pubsub",
				Group: "pubsub", Since: since, Complexity: "O(N) where N is the number of names", Summary: summary,
			},
			local: run,
		}
	}
	usage := sub("help", 2, "6.2.0", "List the subcommands", help("PUBSUB",
		"CHANNELS [<pattern>]", "List the channels with subscribers.", "NUMPAT", "Count the subscribed patterns.",
		"NUMSUB [<channel> ...]", "Count the subscribers of channels.", "SHARDCHANNELS [<pattern>]", "List the shard channels with subscribers.",
		"SHARDNUMSUB [<channel> ...]", "Count the subscribers of shard channels."))
	usage.Flags = "loading stale"
	usage.Categories = ""
	usage.Complexity = "O(1)"
	plain := familyOf(pubsub.Channel)
	sharded := familyOf(pubsub.ShardChannel)
	return command{
		Row: commands.Row{Name: "pubsub", Arity: -2, Group: "pubsub", Since: "2.8.0", Complexity: "Depends on subcommand.", Summary: "Commands about subscriptions"},
		subs: []command{
			sub("channels", -2, "2.8.0", "List the channels with subscribers", plain.listChannels),
			sub("numsub", -2, "2.8.0", "Count the subscribers of channels", plain.countSubscribers),
			sub("numpat", 2, "2.8.0", "Count the subscribed patterns", runNumPat),
			sub("shardchannels", -2, "7.0.0", "List the shard channels with subscribers", sharded.listChannels),
			sub("shardnumsub", -2, "7.0.0", "Count the subscribers of shard channels", sharded.countSubscribers),
			usage,
		},
	}
}

func (f family) listChannels(c *conn, w *wire.Writer, args [][]byte) {
	if len(args) > 3 {
		w.Fail("ERR unknown subcommand or wrong number of arguments for '" + commands.Shown(args[1], 128) + "'. Try PUBSUB HELP.")
		return
	}
	names, err := c.listNames(f.kind, args[2:])
	if err != nil {
		w.Refuse(err)
		return
	}
	w.Array(len(names))
	for _, name := range names {
		w.Bulk(name)
	}
}

func runNumPat(c *conn, w *wire.Writer, _ [][]byte) {
	names, err := c.listNames(pubsub.Pattern, nil)
	if err != nil {
		w.Refuse(err)
		return
	}
	w.Int(int64(len(names)))
}

// listNames returns the channels or patterns that have subscribers in the connection's namespace. The last argument
// holds at most one pattern, which filters the result.
func (c *conn) listNames(kind pubsub.Kind, patterns [][]byte) (names [][]byte, err error) {
	op := &relaypb.Op{Verb: relaypb.Verb_VERB_LIST_MATCHING, Kind: kind}
	switch {
	case len(patterns) > 0 && len(patterns[0]) > pubsub.MaxNameBytes:
		return nil, errChannelTooLong
	case len(patterns) > 0:
		op.Name = c.namespace.fullChannel(patterns[0])
	case c.namespace.IsRoot():
		op.Verb = relaypb.Verb_VERB_LIST
		op.RootOnly = c.server.config.Guard.HasKeyspaces() // otherwise the root owns every name
	default:
		op.Name = c.namespace.fullChannel([]byte("*"))
	}
	result := c.server.config.Mesh.Start(op).Wait()
	if result.Truncated {
		return nil, errTooManyNames
	}
	for _, full := range result.Names {
		if c.namespace.owns(full) && c.caller.MayReceive(full) {
			names = append(names, c.namespace.channelName(full))
		}
	}
	slices.SortFunc(names, bytes.Compare)
	return slices.CompactFunc(names, bytes.Equal), nil
}

func (f family) countSubscribers(c *conn, w *wire.Writer, args [][]byte) {
	w.Array(2 * len(args[2:]))
	for names := range slices.Chunk(args[2:], window) {
		calls := make([]*pubsub.Call, len(names))
		for i, name := range names {
			if full := c.namespace.fullChannel(name); c.checkChannel(name) == nil && c.caller.MayReceive(full) {
				calls[i] = c.server.config.Mesh.Start(&relaypb.Op{Verb: relaypb.Verb_VERB_COUNT_SUBSCRIBERS, Kind: f.kind, Name: full})
			}
		}
		for i, call := range calls {
			var count int64
			if call != nil {
				count = call.Wait().Count
			}
			w.Bulk(names[i])
			w.Int(count)
		}
	}
}
