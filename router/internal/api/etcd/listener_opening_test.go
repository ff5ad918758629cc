package etcd_test

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router"
)

// rawClient speaks HTTP/2 frame by frame, and checks the server's SETTINGS as strictly as nghttp2 does.
type rawClient struct {
	*port
	frames     *http2.Framer
	stream     uint32
	answers    int
	priorities *uint32 // SETTINGS_NO_RFC7540_PRIORITIES, which the first SETTINGS fix
}

func (p *port) dialRaw(settings ...http2.Setting) *rawClient {
	conn, err := nettest.Dial(p.t.Context(), p.Router.EtcdAddr())
	p.must(err)
	p.t.Cleanup(func() { conn.Close() })
	_, err = io.WriteString(conn, http2.ClientPreface)
	p.must(err)
	c := &rawClient{port: p, frames: http2.NewFramer(conn, conn), stream: 1}
	c.frames.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	p.must(c.frames.WriteSettings(settings...))
	return c
}

func (c *rawClient) next() http2.Frame {
	frame, err := c.frames.ReadFrame()
	c.must(err)
	if settings, ok := frame.(*http2.SettingsFrame); ok && !settings.IsAck() {
		if value, sent := settings.Value(http2.SettingNoRFC7540Priorities); c.priorities == nil {
			c.priorities = &value
		} else if sent && value != *c.priorities {
			c.t.Error("the setting for priorities has changed")
		}
		c.must(c.frames.WriteSettingsAck())
	} else if ok {
		if c.answers++; c.answers > 1 {
			c.t.Error("the SETTINGS are answered twice")
		}
	}
	return frame
}

func (c *rawClient) awaitPong() {
	c.must(c.frames.WritePing(false, [8]byte{1}))
	for c.next().Header().Type != http2.FramePing {
	}
	if c.answers == 0 {
		c.t.Error("the SETTINGS have no answer")
	}
}

// call lists the members, and returns the headers, the body and the trailers.
func (c *rawClient) call(agent string, withGRPC bool) string {
	path, contentType, body := "/v3/cluster/member/list", "application/json", []byte("{}")
	if withGRPC {
		path, contentType, body = "/etcdserverpb.Cluster/MemberList", "application/grpc", make([]byte, 5)
	}
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, field := range [][2]string{
		{":method", "POST"}, {":scheme", "http"}, {":authority", "localhost"}, {":path", path}, {"content-type", contentType}, {"user-agent", agent},
	} {
		c.must(encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]}))
	}
	c.must(c.frames.WriteHeaders(http2.HeadersFrameParam{StreamID: c.stream, BlockFragment: block.Next(3)}))
	c.must(c.frames.WriteContinuation(c.stream, true, block.Bytes()))
	c.must(c.frames.WriteData(c.stream, true, body))
	c.stream += 2
	var response strings.Builder
	for ended := false; !ended; {
		switch frame := c.next().(type) {
		case *http2.MetaHeadersFrame:
			for _, field := range frame.Fields {
				response.WriteString(field.Name + ": " + field.Value + "\n")
			}
			ended = frame.StreamEnded()
		case *http2.DataFrame:
			response.Write(frame.Data())
			ended = frame.StreamEnded()
		}
	}
	return response.String()
}

func TestEachKindOfClientGetsAServerThatAnswersAllItsRequests(t *testing.T) {
	const grpc, json = true, false
	noPush := http2.Setting{ID: http2.SettingEnablePush}
	for name, client := range map[string]struct {
		settings []http2.Setting
		agent    string
		calls    []bool
		library  bool
	}{
		"gRPC for Node.js":       {nil, "grpc-node-js/1.14.0", []bool{grpc, grpc}, true},
		"gRPC for Java":          {[]http2.Setting{noPush, {ID: http2.SettingMaxConcurrentStreams}}, "grpc-java-netty/1.75.0", []bool{grpc}, true},
		"HTTP/2 of Node.js":      {nil, "node", []bool{json, grpc}, false},
		"gRPC on an HTTP client": {nil, "okhttp/5.1.0", []bool{grpc, json}, false},
		"a proxy in Go":          {[]http2.Setting{noPush}, "grpc-go/1.86.0", []bool{grpc, json, grpc}, false},
		"a proxy in C":           {[]http2.Setting{noPush, {ID: http2.SettingMaxConcurrentStreams, Val: 100}}, "grpc-go/1.86.0", []bool{grpc, json}, false},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				p := openPort(t, router.Config{})
				patient := p.dialRaw(client.settings...)
				patient.awaitPong()
				time.Sleep(30 * time.Second) // in virtual time
				eager := p.dialRaw(client.settings...)
				for _, c := range []*rawClient{eager, patient} {
					for _, withGRPC := range client.calls {
						response := c.call(client.agent, withGRPC)
						// Only net/http announces its trailers.
						if !strings.Contains(response, p.Router.EtcdAddr()) || (withGRPC && strings.Contains(response, "trailer:") == client.library) {
							t.Errorf("the response is %q", response)
						}
					}
					c.awaitPong()
				}
			})
		})
	}
}

func TestAConnectionWithoutARequestIsClosedIfItIsDeadOrSendsTooMuch(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		p := openPort(t, router.Config{})
		lifeOf := func(c *rawClient) time.Duration {
			for began := time.Now(); ; {
				if _, err := c.frames.ReadFrame(); err != nil {
					return time.Since(began)
				}
			}
		}
		if life := lifeOf(p.dialRaw()); life != 80*time.Second {
			t.Errorf("a client that answers no ping stays for %v", life)
		}
		c := p.dialRaw()
		for range 9 {
			_ = c.frames.WriteRawFrame(0xff, 0, 0, make([]byte, 16<<10)) // fails once the connection is closed
		}
		if life := lifeOf(c); life != 0 {
			t.Errorf("a client that sends frames of an unknown type stays for %v", life)
		}
	})
}
