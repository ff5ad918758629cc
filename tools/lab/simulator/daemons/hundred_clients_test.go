package daemons

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/client"
)

// Each client of the long run knows two routers in different zones, and reads and writes through both.

func (l *fleetLoad) routerAt(i int) *machine { return l.routers[i%len(l.routers)] }

func (l *fleetLoad) openClient(router int) (*client.Client, error) {
	return client.Open(dial.NewContext(l.ctx, l.site.Dial()), l.routerAt(router).Addr()+","+l.routerAt(router+1).Addr(), client.Options{})
}

func (l *fleetLoad) mustOpenClient(router int) *client.Client {
	kv, err := l.openClient(router)
	l.must(err)
	l.t.Cleanup(func() { _ = kv.Close() })
	return kv
}

func registerValue(value []byte) (int64, error) {
	return strconv.ParseInt(cmp.Or(string(value), "0"), 10, 64)
}

func (l *fleetLoad) newPutter(router int) *fleetClient {
	kv := l.mustOpenClient(router)
	return &fleetClient{
		name: "put",
		read: func(ctx context.Context, r *fleetRegister) (int64, error) {
			record, _, err := kv.Get(ctx, []byte(r.key))
			if err != nil {
				return 0, err
			}
			return registerValue(record.Value)
		},
		write: func(ctx context.Context, r *fleetRegister, value int64) error {
			_, err := kv.Put(ctx, []byte(r.key), fmt.Append(nil, value))
			return err
		},
	}
}

// newTransactor keeps each register in two keys, which are nearly always in different shards.
func (l *fleetLoad) newTransactor(router int) *fleetClient {
	kv := l.mustOpenClient(router)
	return &fleetClient{
		name: "txn",
		read: func(ctx context.Context, r *fleetRegister) (int64, error) {
			got, err := kv.Txn(ctx, client.Txn{Then: []client.Op{client.GetOp([]byte(r.key + "a")), client.GetOp([]byte(r.key + "b"))}})
			if err != nil {
				return 0, err
			}
			a, b := got.Outcomes[0], got.Outcomes[1]
			if err := errors.Join(a.Err, b.Err); err != nil {
				return 0, err
			}
			if string(a.Record.Value) != string(b.Record.Value) {
				l.t.Errorf("the keys of %s have the values %q and %q", r.key, a.Record.Value, b.Record.Value)
			}
			return registerValue(a.Record.Value)
		},
		write: func(ctx context.Context, r *fleetRegister, value int64) error {
			text := fmt.Append(nil, value)
			got, err := kv.Txn(ctx, client.Txn{Then: []client.Op{client.PutOp([]byte(r.key+"a"), text), client.PutOp([]byte(r.key+"b"), text)}})
			if err != nil {
				return err
			}
			return got.Err()
		},
	}
}

func (l *fleetLoad) newStringSetter(router int) *fleetClient {
	return l.newRedisClient(router, "string", "get %s", "set %s %d")
}

func (l *fleetLoad) newHashSetter(router int) *fleetClient {
	return l.newRedisClient(router, "hash", "hget %s field", "hset %s field %d")
}

func (l *fleetLoad) newPublisher(router int) *fleetClient {
	c := l.newRedisClient(router, "channel", "", "publish %s %d")
	c.read = nil
	return c
}

func (l *fleetLoad) newRedisClient(router int, name, read, write string) *fleetClient {
	reader, writer := &fleetConn{load: l, router: router}, &fleetConn{load: l, router: router + 1}
	return &fleetClient{
		name: name,
		read: func(_ context.Context, r *fleetRegister) (int64, error) {
			reply, err := reader.do(r, fmt.Sprintf(read, r.key))
			if err != nil {
				return 0, err
			}
			return replyValue(reply)
		},
		write: func(_ context.Context, r *fleetRegister, value int64) error {
			_, err := writer.do(r, fmt.Sprintf(write, r.key, value))
			return err
		},
	}
}

// replyValue returns the number with which a Redis reply ends, or 0 for a null.
func replyValue(reply string) (int64, error) {
	if reply == "$-1\r\n" || reply == "_\r\n" {
		return 0, nil
	}
	lines := strings.Fields(reply)
	return registerValue([]byte(lines[len(lines)-1]))
}

// fleetConn is a Redis connection that reconnects, to the next router if its own is down.
type fleetConn struct {
	load   *fleetLoad
	router int
	conn   *redistest.Conn
}

// do runs commands in a register's namespace, and returns the last reply.
func (c *fleetConn) do(r *fleetRegister, commands ...string) (reply string, err error) {
	for i := 0; c.conn == nil; i++ {
		conn, err := c.load.site.Dial()(c.load.t.Context(), c.load.routerAt(c.router+i).layout.redisAddr)
		if err == nil {
			c.conn = redistest.Over(c.load.t, conn)
		} else if i > 0 {
			return "", err
		}
	}
	for _, command := range append([]string{"auth " + r.token}, commands...) {
		c.conn.Send(redistest.Encode(strings.Fields(command)...))
		if reply, err = c.conn.Read(); err == nil && reply[0] == '-' {
			err = errors.New(reply)
		}
		if err != nil {
			c.conn.Close()
			c.conn = nil
			return "", err
		}
	}
	return reply, nil
}

// listen runs commands on a new connection, and then passes what arrives to a callback, until that returns false.
func (l *fleetLoad) listen(router int, r *fleetRegister, commands []string, handle func(conn *redistest.Conn, message string) bool) {
	c := &fleetConn{load: l, router: router}
	message, err := c.do(r, commands...)
	if err != nil {
		return
	}
	defer c.conn.Close()
	defer context.AfterFunc(l.ctx, func() { c.conn.Close() })()
	for err == nil && l.ctx.Err() == nil && handle(c.conn, message) {
		message, err = c.conn.Read()
	}
}

func (l *fleetLoad) subscribe(router int, r *fleetRegister, see func(int64)) {
	l.listen(router, r, []string{"subscribe " + r.key}, func(_ *redistest.Conn, message string) bool {
		if value, err := replyValue(message); err == nil && strings.Contains(message, "\nmessage\r") {
			see(value)
		}
		return true
	})
}

// cache reads a key again only after an invalidation, so it falls behind for good if one is lost.
func (l *fleetLoad) cache(router int, r *fleetRegister, see func(int64)) {
	l.listen(router, r, []string{"hello 3", "client tracking on", "get " + r.key}, func(conn *redistest.Conn, message string) bool {
		if message[0] == '>' {
			conn.Send(redistest.Encode("get", r.key))
			return true
		}
		value, err := replyValue(message)
		if err == nil {
			see(value)
		}
		return err == nil
	})
}

// watch follows a prefix, and so all shards.
func (l *fleetLoad) watch(router int, r *fleetRegister, see func(int64)) {
	kv, err := l.openClient(router)
	if err != nil {
		return
	}
	defer kv.Close()
	for event, err := range kv.Watch(l.ctx, client.Watch{Prefix: []byte(r.key), WithState: true}) {
		if err != nil {
			return
		}
		if value, err := registerValue(event.Value); err == nil && event.Kind == client.EventPut && !event.ValueOmitted {
			see(value)
		}
	}
}
