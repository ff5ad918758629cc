package resp

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/glob"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
)

var (
	errChannelTooLong  = redislimit.Member.Errorf("ERR the channel or pattern has more than %d bytes, the maximum: shorten it", pubsub.MaxNameBytes)
	errMessageTooLarge = redislimit.Value.Errorf("ERR the message has more than %d bytes, the maximum: split it", pubsub.MaxPayloadBytes)
)

// NewHub returns the Pub/Sub hub for a server. The argument is the server's Config.MaxHeldBytes.
func NewHub(maxHeldBytes int64) *pubsub.Hub {
	maxHeldBytes = cmp.Or(maxHeldBytes, defaultMaxHeldBytes)
	return pubsub.NewHub(maxHeldBytes/2, matchesChannel)
}

func matchesChannel(pattern, channel []byte) bool {
	if len(channel) == 0 { // in Redis, not even the pattern * matches the empty channel name
		return len(pattern) == 0
	}
	return glob.Pattern(pattern).Matches(channel)
}

// family is the commands of one kind of subscription, such as PSUBSCRIBE and PUNSUBSCRIBE.
type family struct {
	kind        pubsub.Kind
	prefix      string // what precedes "subscribe" in the command's name, such as "p" for PSUBSCRIBE
	noun, since string
}

var families = [...]family{
	{pubsub.Channel, "", "channel", "2.0.0"},
	{pubsub.Pattern, "p", "pattern", "2.0.0"},
	{pubsub.ShardChannel, "s", "shard channel", "7.0.0"},
}

func familyOf(kind pubsub.Kind) family { return families[kind-pubsub.Channel] }

func channelCommands() []command {
	const flags, perName = "pubsub noscript loading stale", "O(N) where N is the number of names"
	rows := []command{pubsubCommand()}
	for _, f := range families {
		add := func(c command) {
			c.Name = f.prefix + c.Name
			c.Since = f.since
			c.Group = "pubsub"
			c.Categories = "pubsub"
			// Cluster clients route a command by its key positions, so shard channels are declared as keys.
			if f.kind == pubsub.ShardChannel {
				c.Keys = commands.AllKeys
				if c.Arity > 0 {
					c.Keys = commands.OneKey
				}
			}
			rows = append(rows, c)
		}
		add(command{
			Row:   commands.Row{Name: "subscribe", Arity: -2, Flags: flags, Complexity: perName, Summary: "Subscribe to " + f.noun + "s"},
			alone: f.subscribe, permitChannels: f.permitSubscribe, whileSubscribed: true,
		})
		add(command{
			Row:   commands.Row{Name: "unsubscribe", Arity: -1, Flags: flags, Complexity: perName, Summary: "Unsubscribe from " + f.noun + "s"},
			alone: f.unsubscribe, whileSubscribed: true,
		})
		if f.kind != pubsub.Pattern {
			add(command{
				Row: commands.Row{
					Name: "publish", Arity: 3, Flags: "pubsub loading stale fast", Summary: "Send a message to a " + f.noun + " on all routers",
					Complexity: "O(N) where N is the number of routers, patterns and receivers",
				},
				local: f.publish, preview: f.previewPublish, permitChannels: f.permitPublish, metered: true,
			})
		}
	}
	return rows
}

func (f family) permitSubscribe(c *conn, names [][]byte) error {
	for _, name := range names {
		if err := c.checkChannel(name); err != nil {
			return err
		}
		if err := f.permitSubscription(c, c.namespace.fullChannel(name)); err != nil {
			return err
		}
	}
	return nil
}

// permitSubscription checks the right to subscribe to a channel or pattern, whose name includes the namespace's
// prefix.
func (f family) permitSubscription(c *conn, full []byte) error {
	literal := full
	if f.kind == pubsub.Pattern {
		literal = glob.Pattern(full).Prefix()
	}
	return commands.Denial(c.caller.AuthorizeChannel(f.prefix+"subscribe", access.Read, literal, len(literal) < len(full)))
}

func (f family) permitPublish(c *conn, operands [][]byte) error {
	channel, payload := operands[0], operands[1]
	if err := c.checkChannel(channel); err != nil {
		return err
	}
	if len(payload) > pubsub.MaxPayloadBytes {
		return errMessageTooLarge
	}
	return commands.Denial(c.caller.AuthorizeChannel(f.prefix+"publish", access.Write, c.namespace.fullChannel(channel), false))
}

// checkChannel returns the error reply for a channel or pattern that no client can use, or nil.
func (c *conn) checkChannel(name []byte) error {
	switch {
	case len(name) > pubsub.MaxNameBytes:
		return errChannelTooLong
	case !c.namespace.owns(c.namespace.fullChannel(name)):
		return errReservedName
	}
	return nil
}
