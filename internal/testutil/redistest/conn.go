package redistest

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
)

// Conn is a connection that returns replies as raw bytes.
type Conn struct {
	t   testing.TB
	net net.Conn
	in  *bufio.Reader
}

// Timeout bounds the wait for one answer.
const Timeout = time.Minute

// Dial connects, and closes the connection at the end of the test.
func Dial(t testing.TB, addr string) *Conn {
	t.Helper()
	nc, err := nettest.Dial(context.Background(), addr)
	if err != nil {
		t.Fatal(err)
	}
	return Over(t, nc)
}

// Over uses an open connection, and closes it at the end of the test.
func Over(t testing.TB, nc net.Conn) *Conn {
	t.Cleanup(func() { _ = nc.Close() })
	return &Conn{t, nc, bufio.NewReader(nc)}
}

// Do sends a command and returns the answer.
func (c *Conn) Do(args ...string) string {
	c.t.Helper()
	c.Send(Encode(args...))
	return c.Answer()
}

// Send writes raw bytes to the server, and fails the test on an error.
func (c *Conn) Send(raw string) {
	c.t.Helper()
	if _, err := io.WriteString(c.net, raw); err != nil {
		c.t.Fatalf("send %.60q: %v", raw, err)
	}
}

// Trickle sends bytes repeatedly until the server closes the connection.
func (c *Conn) Trickle(raw string, every time.Duration) {
	for {
		if _, err := io.WriteString(c.net, raw); err != nil {
			return
		}
		time.Sleep(every) // imitate a slow client
	}
}

// Answer reads one reply from the server, and fails the test on an error.
func (c *Conn) Answer() string {
	c.t.Helper()
	answer, err := c.Read()
	if err != nil {
		c.t.Fatalf("read an answer: %v (so far %.60q)", err, answer)
	}
	return answer
}

// Read reads one answer. Unlike Answer, it returns an error instead of failing the test, for tests that expect the
// connection to end.
func (c *Conn) Read() (string, error) {
	_ = c.net.SetReadDeadline(time.Now().Add(Timeout))
	var raw []byte
	err := readAnswer(c.in, &raw)
	return string(raw), err
}

// Close ends the connection.
func (c *Conn) Close() { _ = c.net.Close() }

// Encode writes a command as clients do.
func Encode(args ...string) string {
	raw := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, a := range args {
		raw = fmt.Appendf(raw, "$%d\r\n%s\r\n", len(a), a)
	}
	return string(raw)
}

// readAnswer reads one complete RESP2 or RESP3 reply, and appends its bytes to *raw.
func readAnswer(in *bufio.Reader, raw *[]byte) error {
	line, err := in.ReadBytes('\n')
	*raw = append(*raw, line...)
	if err != nil {
		return err
	}
	if len(line) < 3 {
		return fmt.Errorf("a line of %d bytes", len(line))
	}
	n, numeric := strconv.Atoi(string(line[1 : len(line)-2]))
	switch line[0] {
	case '+', '-', ':', '_', ',', '#', '(':
		return nil
	case '$', '=', '*', '~', '>', '%':
		if numeric != nil {
			return fmt.Errorf("no length in %q", line)
		}
	default:
		return fmt.Errorf("no answer begins with %q", line[0])
	}
	switch line[0] {
	case '$', '=':
		if n < 0 {
			return nil
		}
		body := make([]byte, n+2)
		_, err := io.ReadFull(in, body)
		*raw = append(*raw, body...)
		return err
	case '%':
		n *= 2
	}
	for range n {
		if err := readAnswer(in, raw); err != nil {
			return err
		}
	}
	return nil
}
