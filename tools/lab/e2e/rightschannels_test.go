package e2e

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/relaypb"
)

// subscribe sends "[P|S]SUBSCRIBE NAME" on a new connection.
func (c *connections) subscribe(line string) (*redis.PubSub, error) {
	verb, name, _ := strings.Cut(line, " ")
	s := c.redis.Subscribe(c.t.Context())
	send := s.Subscribe
	switch verb {
	case "PSUBSCRIBE":
		send = s.PSubscribe
	case "SSUBSCRIBE":
		send = s.SSubscribe
	}
	if err := send(c.t.Context(), name); err != nil {
		return s, err
	}
	return s, errorOf(s.ReceiveTimeout(c.t.Context(), time.Minute))
}

func (c *connections) trySubscribe(line string) error {
	s, err := c.subscribe(line)
	s.Close()
	return err
}

func (c *guardedCluster) checkChannels() {
	ctx := c.t.Context()
	subscriber, err := c.as("reader", 1).subscribe("SUBSCRIBE shop/news")
	if err != nil {
		c.t.Fatal(err)
	}
	defer subscriber.Close()
	eventually(c.t, time.Minute, "the subscriber to be counted", func() error {
		if got := c.admin.redis.PubSubNumSub(ctx, "shop/news"); got.Val()["shop/news"] != 1 {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
	c.checkClientsCannotForward()
	c.as("reader", 0).converse("PUBLISH shop/news refused", "NOPERM", "PSUBSCRIBE shop*", "NOPERM")
	c.as("writer", 0).converse("PUBSUB CHANNELS", "[]", "PUBSUB NUMSUB shop/news", "[shop/news 0]", "PUBLISH shop/news allowed", "")
	if got, err := subscriber.ReceiveTimeout(ctx, time.Minute); !strings.Contains(fmt.Sprint(got), "allowed") {
		c.t.Fatalf("safety violation: the subscriber received %v, %v", got, err)
	}
	c.run("role revoke reader read shop/ --channel")
	if got, err := subscriber.ReceiveTimeout(ctx, time.Minute); !errors.Is(err, io.EOF) {
		c.t.Errorf("the revoked subscriber received %v, %v", got, err)
	}
}

// checkClientsCannotForward makes the routers' own call with all that Discover tells.
func (c *guardedCluster) checkClientsCannotForward() {
	for _, name := range []string{"anonymous", "admin", "owner", "node"} {
		conn := c.as(name, 1).conn
		found, err := pdpb.NewDiscoveryClient(conn).Discover(c.t.Context(), &pdpb.DiscoverRequest{})
		if err != nil {
			c.t.Fatal(err)
		}
		ids := map[string]string{}
		for _, r := range found.Routers {
			ids[r.GrpcAddr] = r.PeerId
		}
		_, err = relaypb.NewRelayClient(conn).Forward(c.t.Context(), &relaypb.ForwardRequest{
			Cluster: found.Cluster, Token: ids[c.routers[0].addr], Receiver: ids[c.routers[1].addr], Sequence: 1 << 60,
			Ops: []*relaypb.Op{{Verb: relaypb.Verb_VERB_PUBLISH, Kind: relaypb.Kind_KIND_CHANNEL, Name: []byte("shop/news")}},
		})
		if grpcstatus.Code(err) != codes.PermissionDenied {
			c.t.Errorf("%s forwarded a message: %v", name, err)
		}
	}
}
