package protocols

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

// Consumer pops elements from a queue on a connection of its own, and can disconnect while it is blocked.
//
// If it simply closed the connection, it could not know whether an element was already on its way. The checker would
// have to tolerate one lost element per disconnect, which could hide a bug. So the consumer closes only its sending
// side, and keeps reading. The router still sends the reply of a pop in flight (C20).
//
// If the connection ends without a reply, either nothing was popped or the router has died. To tell which, the
// consumer opens a second connection (witness) beforehand. If that one still works, the router has not died.
type Consumer struct {
	Queue      Queue
	Addr, Name string
	// Abrupt makes the consumer close both directions of its connection when it disconnects, which loses any reply in
	// flight. Set Abrupt only for a queue that keeps each element until it is acknowledged. In other queues, the
	// element would be lost with the reply.
	Abrupt bool

	// These fields are nil while the consumer is not connected.
	client  *redis.Client
	conn    *net.TCPConn
	witness net.Conn
}

// ErrEmpty says that Take has certainly removed no element.
var ErrEmpty = errors.New("the queue is empty")

// replyTimeout is how long a consumer waits for a last reply after it has closed its sending side.
const replyTimeout = 5 * time.Second

// Take waits for an element. A wait of zero means no timeout. Take disconnects when ctx ends, and may return an
// element even then.
func (c *Consumer) Take(ctx context.Context, wait time.Duration) (Delivery, error) {
	call := context.WithoutCancel(ctx)
	if err := c.connect(call); err != nil {
		c.Close()
		return Delivery{}, refused{err}
	}
	conn := c.conn
	stay := context.AfterFunc(ctx, func() { c.leave(conn) })
	d, err := c.Queue.commands.take(call, c.client, c.Name, wait)
	left := !stay()
	ended := errors.Is(err, io.EOF) || errors.Is(err, syscall.EPIPE)
	if errors.Is(err, redis.Nil) || (left && ended && c.Queue.Blocks && !c.Abrupt && c.routerLives()) {
		err = ErrEmpty
	}
	if left || (err != nil && !errors.Is(err, ErrEmpty)) {
		c.Close()
	}
	return d, classify(err)
}

func (c *Consumer) connect(ctx context.Context) (err error) {
	if c.client != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, dialTakes)
	defer cancel()
	if c.witness, err = dialRedis(ctx, "tcp", c.Addr); err != nil {
		return err
	}
	conn, err := dialRedis(ctx, "tcp", c.Addr)
	if err != nil {
		return err
	}
	c.conn = conn.(*net.TCPConn)
	unused := make(chan net.Conn, 1)
	unused <- conn
	options := redisOptions(c.Addr)
	options.PoolSize, options.ReadTimeout = 1, -1
	options.Dialer = func(context.Context, string, string) (net.Conn, error) {
		select {
		case conn := <-unused:
			return conn, nil
		default:
			return nil, refused{net.ErrClosed}
		}
	}
	c.client = redis.NewClient(options)
	// Do the handshake now, so that its failure is not mistaken for a pop with an unknown outcome.
	return c.client.Ping(ctx).Err()
}

// leave disconnects while Take is waiting. It ignores errors, because Take reports them.
func (c *Consumer) leave(conn *net.TCPConn) {
	if c.Abrupt {
		_ = conn.Close()
		return
	}
	_ = conn.CloseWrite()
	time.AfterFunc(replyTimeout, func() { _ = conn.Close() })
}

func (c *Consumer) routerLives() bool {
	if err := c.witness.SetDeadline(time.Now().Add(replyTimeout)); err != nil {
		return false
	}
	if _, err := io.WriteString(c.witness, "PING\r\n"); err != nil {
		return false
	}
	_, err := c.witness.Read(make([]byte, len("+PONG\r\n")))
	return err == nil
}

// Close closes the connections. The next call of Take connects again.
func (c *Consumer) Close() {
	if c.client != nil {
		_ = c.client.Close() // Ignore the error. Only failed pops matter, and Take returns those errors.
	}
	if c.conn != nil {
		_ = c.conn.Close()
	}
	if c.witness != nil {
		_ = c.witness.Close()
	}
	c.client, c.conn, c.witness = nil, nil, nil
}
