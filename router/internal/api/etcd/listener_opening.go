package etcd

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/credentials"
)

// frameHeaderBytes and headerTableBytes are fixed by HTTP/2, until a server's SETTINGS change the second.
const frameHeaderBytes, headerTableBytes = 9, 4096

var errLongOpening = errors.New("the client has sent too much before its first request")

// begunConn is a connection whose opening has been read to choose its server. That server reads the opening again.
//
// gRPC's own server is the faster one, but it can answer nothing else. So it gets only the connections of gRPC's
// libraries, which send nothing else. net/http serves both gRPC and JSON to all other clients, so a library that is
// not recognized loses only speed. Two plainer signs would not do:
//
//   - The protocols that a client offers to TLS come from a configuration that it may share with other clients.
//   - The first request alone says nothing about the next, because a proxy sends those of all its clients on one connection.
type begunConn struct {
	net.Conn

	auth    credentials.AuthInfo // nil without TLS
	opening []byte               // what the server has yet to read again
	// acknowledged says that the client's SETTINGS have their answer, and that the server's has yet to be dropped.
	acknowledged bool
	unsent       []byte // the beginning of a frame of the server, while acknowledged is set
}

// readOpening reports whether the client is a library of gRPC.
func (c *begunConn) readOpening() (library bool, _ error) {
	from := openingReader{c}
	preface, method := make([]byte, len(http2.ClientPreface)), len("PRI") // which is no method of HTTP/1
	if _, err := io.ReadFull(from, preface[:method]); err != nil || string(preface[:method]) != http2.ClientPreface[:method] {
		return false, err
	}
	if _, err := io.ReadFull(from, preface[method:]); err != nil {
		return false, err
	}
	frames := http2.NewFramer(c.Conn, from)
	frames.SetMaxReadFrameSize(maxFrameBytes)
	frames.ReadMetaHeaders, frames.MaxHeaderListSize = hpack.NewDecoder(headerTableBytes, nil), maxOpeningBytes
	first, err := frames.ReadFrame()
	if settings, ok := first.(*http2.SettingsFrame); !ok || mayBeProxy(settings) {
		return false, err
	}
	// A library sends no request before it has the server's SETTINGS. These leave all limits to the real server. They have
	// only the setting that net/http sends and that may never change afterwards.
	c.acknowledged = true
	if err := errors.Join(frames.WriteSettings(http2.Setting{ID: http2.SettingNoRFC7540Priorities, Val: 1}), frames.WriteSettingsAck()); err != nil {
		return false, err
	}
	return c.readFirstRequest(frames)
}

// mayBeProxy recognizes the HTTP clients within proxies, which pass on a library's headers. All turn off pushed responses.
// gRPC's libraries either do not mention those (Go, Node.js), or also allow the server no streams (Java, and all based on C).
func mayBeProxy(settings *http2.SettingsFrame) bool {
	_, mentionsPush := settings.Value(http2.SettingEnablePush)
	streams, limitsStreams := settings.Value(http2.SettingMaxConcurrentStreams)
	return mentionsPush && (!limitsStreams || streams > 0)
}

// readFirstRequest stands in for the server for as long as the client is idle. Unless the request is a library's, it
// also reads up to the answer to the first SETTINGS, which net/http would take for an error.
func (c *begunConn) readFirstRequest(frames *http2.Framer) (library bool, _ error) {
	for requested, answered := false, false; !requested || !answered; {
		before := len(c.opening)
		frame, err := c.awaitFrame(frames)
		switch frame := frame.(type) {
		case *http2.MetaHeadersFrame:
			if err == nil && !requested && isFromLibrary(frame.Fields) {
				return true, nil
			}
			requested = true
		case *http2.SettingsFrame:
			if frame.IsAck() {
				c.opening, answered = c.opening[:before], true
			}
		case *http2.PingFrame:
			c.opening = c.opening[:before]
			if !frame.IsAck() {
				err = frames.WritePing(true, frame.Data)
			}
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}

// awaitFrame pings a silent client, as both servers do.
func (c *begunConn) awaitFrame(frames *http2.Framer) (http2.Frame, error) {
	before := len(c.opening)
	_ = c.SetDeadline(time.Now().Add(pingInterval)) // fails only if the connection is closed
	frame, err := frames.ReadFrame()
	if !errors.Is(err, os.ErrDeadlineExceeded) || len(c.opening) > before {
		return frame, err
	}
	_ = c.SetDeadline(time.Now().Add(pingTimeout))
	if err := frames.WritePing(false, [8]byte{}); err != nil {
		return nil, err
	}
	return frames.ReadFrame()
}

// isFromLibrary looks for a user agent such as "grpc-go/1.86.0". gRPC on top of a general HTTP client has another.
func isFromLibrary(headers []hpack.HeaderField) bool {
	var contentType, agent string
	for _, h := range headers {
		switch h.Name {
		case "content-type":
			contentType = h.Value
		case "user-agent":
			agent = h.Value
		}
	}
	return isGRPC(contentType) && strings.Contains(agent, "grpc-")
}

func isGRPC(contentType string) bool { return strings.HasPrefix(contentType, "application/grpc") }

// openingReader keeps what it reads for the server.
type openingReader struct{ conn *begunConn }

func (r openingReader) Read(to []byte) (int, error) {
	if len(r.conn.opening) > maxOpeningBytes {
		return 0, errLongOpening
	}
	n, err := r.conn.Conn.Read(to)
	r.conn.opening = append(r.conn.opening, to[:n]...)
	return n, err
}

func (c *begunConn) Read(to []byte) (int, error) {
	if c.opening == nil {
		return c.Conn.Read(to)
	}
	n := copy(to, c.opening)
	if c.opening = c.opening[n:]; len(c.opening) == 0 {
		c.opening = nil
	}
	return n, nil
}

// Write drops the server's answer to the client's SETTINGS, if that would be the second. It is among the server's first frames.
func (c *begunConn) Write(data []byte) (int, error) {
	if !c.acknowledged {
		return c.Conn.Write(data)
	}
	var passed []byte
	rest := slices.Concat(c.unsent, data)
	for c.acknowledged {
		header, err := http2.ReadFrameHeader(bytes.NewReader(rest))
		size := frameHeaderBytes + int(header.Length)
		if err != nil || size > len(rest) {
			break
		}
		if header.Type == http2.FrameSettings && header.Flags.Has(http2.FlagSettingsAck) {
			passed, rest, c.acknowledged = append(passed, rest[size:]...), nil, false
		} else {
			passed, rest = append(passed, rest[:size]...), rest[size:]
		}
	}
	c.unsent = rest
	if _, err := c.Conn.Write(passed); err != nil {
		return 0, err
	}
	return len(data), nil
}

// CloseWrite lets net/http deliver a refusal to a client that is still sending.
func (c *begunConn) CloseWrite() error { return closeWrite(c.Conn) }
