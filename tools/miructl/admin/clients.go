package admin

import (
	"context"
	"crypto/rand"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/hedge"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// routerClients implements [bulk.Clients] through one router. After a failure it connects to the next.
type routerClients struct {
	cluster *Cluster
	routers []string
	note    func(string)

	conn  *hedge.Conn
	dials int
	// hidden ends the calls, each of which would be one more refusal in the audit log.
	hidden bool
}

// ObserveClients lets a [bulk.Pacer] see the other clients, through the given routers.
func (c *Cluster) ObserveClients(routers []string, note func(string)) bulk.OpenClients {
	return func() bulk.Clients {
		return &routerClients{cluster: c, routers: routers, note: note, hidden: len(routers) == 0}
	}
}

func (c *routerClients) Traffic(ctx context.Context) (t bulk.Traffic, _ error) {
	err := c.call(func() error {
		load, err := loadpb.NewLoadClient(c.conn).GetLoad(ctx, &loadpb.GetLoadRequest{Limit: 1})
		if err != nil {
			return err
		}
		c.hidden = !load.GetScope().GetCluster() || !load.GetScope().GetAllKeys()
		all := load.GetCluster().GetTraffic()
		t = bulk.Traffic{Reads: all.GetReadsPerSecond(), Writes: all.GetWritesPerSecond()}
		return nil
	})
	return t, err
}

func (c *routerClients) Probe(ctx context.Context) error {
	return c.call(func() error {
		_, err := kvpb.NewKVClient(c.conn).Get(ctx, &kvpb.GetRequest{Key: []byte("miructl-probe-" + rand.Text())})
		return err
	})
}

func (c *routerClients) call(do func() error) error {
	if c.hidden {
		return bulk.ErrClientsHidden
	}
	if err := c.connect(); err != nil {
		return err
	}
	err := do()
	switch status.Code(err) {
	case codes.Unauthenticated, codes.PermissionDenied:
		c.hidden = true
	case codes.Unavailable, codes.DeadlineExceeded:
		c.Close()
	}
	if c.hidden {
		return bulk.ErrClientsHidden
	}
	return err
}

func (c *routerClients) connect() error {
	if c.conn != nil {
		return nil
	}
	user, err := c.cluster.Credentials()
	if err != nil {
		return err
	}
	credentials, err := c.cluster.TLS.Client()
	if err != nil {
		return err
	}
	addr := c.routers[c.dials%len(c.routers)]
	c.dials++
	options := append(callstream.DialOptions(credentials), dial.Authorization(user.User, user.Secret, ""), c.cluster.Dial.Option())
	c.conn, err = hedge.New("dns:///"+addr, options...)
	return err
}

func (c *routerClients) NoteSlowed() {
	c.note("slowing down, because the cluster answers its clients more slowly than before")
}

func (c *routerClients) Close() {
	if c.conn != nil {
		_ = c.conn.Close()
		c.conn = nil
	}
}
