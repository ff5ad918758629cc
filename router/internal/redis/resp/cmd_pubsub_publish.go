package resp

import (
	"bytes"

	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// publishing holds a connection's PUBLISH commands that have no reply yet. The reply is the number of receivers,
// which the other routers must report. The connection puts off waiting for these numbers until it flushes its output.
// This lets the PUBLISH commands of a pipeline share one round trip to each router.
type publishing struct {
	calls []publication
	bytes int
}

type publication struct {
	call *pubsub.Call
	// at is the offset in the connection's output buffer at which the reply to PUBLISH must be inserted. It is
	// negative if a script has published the message, and no reply is inserted then.
	at int
}

// publish sends the message of a PUBLISH or SPUBLISH. It is called only after all earlier commands of the pipeline
// have been answered. So the message cannot overtake an earlier write.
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

// completePublishing writes the replies to the pending PUBLISH commands. For each command, it waits until the number
// of receivers is known. It inserts this number into the output buffer, at the command's position among the other
// replies.
func (c *conn) completePublishing() {
	others, copied := bytes.Clone(c.writer.Buf), 0
	// Use a writer that never flushes. conn.flush calls this method, so a flush from here would recurse.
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
