package resp

import (
	"bytes"

	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// publishing holds a connection's published messages whose receivers have not been counted yet. The replies with
// those counts are inserted into the output just before the next flush. The PUBLISH commands of a pipeline thus share
// their round trips to the other routers.
type publishing struct {
	calls []publication
	bytes int
}

type publication struct {
	call *pubsub.Call
	at   int // offset of the reply in the connection's writer; negative for a script's message
}

// publish is called when the command's reply is due, so the message goes out after the earlier writes of its
// pipeline.
func (f family) publish(c *conn, w *wire.Writer, args [][]byte) {
	// Copy the arguments. Otherwise a small queued message would keep a whole buffer of the reader in memory.
	op := &relaypb.Op{Verb: relaypb.Verb_VERB_PUBLISH, Kind: f.kind, Name: bytes.Clone(c.namespace.fullChannel(args[1])), Payload: bytes.Clone(args[2])}
	p := publication{call: c.server.config.Mesh.Start(op), at: -1}
	c.sampleMessage(args)
	if w == &c.writer {
		p.at = len(w.Buf)
	}
	c.publishing.calls = append(c.publishing.calls, p)
	c.publishing.bytes += commands.QueuedBytes(args)
	if c.publishing.bytes >= maxPublishingBytes {
		c.completePublishing()
	}
}

func (f family) previewPublish(c *conn, w *wire.Writer, args [][]byte) {
	op := &relaypb.Op{Verb: relaypb.Verb_VERB_COUNT_RECEIVERS, Kind: f.kind, Name: bytes.Clone(c.namespace.fullChannel(args[1]))}
	w.Int(c.server.config.Mesh.Start(op).Wait().Count)
}

// completePublishing waits for the number of receivers of each published message, and inserts these replies at their
// places among the buffered replies.
func (c *conn) completePublishing() {
	others, copied := bytes.Clone(c.writer.Buf), 0
	// This writer has no Flush callback, because conn.flush itself calls this method.
	w := wire.Writer{Buf: c.writer.Buf[:0]}
	for _, p := range c.publishing.calls {
		if receivers := p.call.Wait().Count; p.at >= 0 {
			wire.Put(&w, others[copied:p.at])
			copied = p.at
			w.Int(receivers)
		}
	}
	wire.Put(&w, others[copied:])
	c.writer.Buf = w.Buf
	c.publishing = publishing{}
}
