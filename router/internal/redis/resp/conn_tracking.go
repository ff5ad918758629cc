package resp

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/tracking"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// tracker is the state of a connection with CLIENT TRACKING on. tracking.Table explains why no cached value stays
// stale. That guarantee needs two things from the connection. It must track a command's keys during planning, before
// any request starts. And it must write invalidations only while its batch is empty.
type tracker struct {
	*tracking.Client
	trackingMode

	caching        bool // CLIENT CACHING has reversed the default of OPTIN or OPTOUT
	afterClient    bool // the previous command was CLIENT
	redirectBroken bool

	readable guard.Spans // the keys that the user could read at the last check of permissions
	// policy is the result of Guard.Changed at the last check of permissions. It is nil if the user had no rights at
	// all.
	policy <-chan struct{}
}

// beginTracking turns CLIENT TRACKING on. It succeeds even while a shard is unavailable, because libraries treat an
// error as a failure to connect. Until the router follows the changes of keys, every key that the client reads is
// invalidated at once.
func (c *conn) beginTracking(broadcast bool) (errText string) {
	f := &c.server.follower
	f.acquire()
	if unsupported(f.await(c.clientCtx, false)) {
		f.release()
		return fmt.Sprintf(errNeedsWatchLevel, "CLIENT TRACKING")
	}
	c.tracker = &tracker{Client: c.server.tracking.NewClient(c.caller.Owner(), broadcast)}
	c.tracker.policy, c.tracker.readable = c.readableKeys()
	return ""
}

func (c *conn) endTracking() (mayCache bool) {
	if c.tracker == nil {
		return false
	}
	mayCache = c.tracker.Close()
	c.server.follower.release()
	c.tracker = nil
	c.recordTracking()
	return mayCache
}

// closeTracking runs when the connection ends. With REDIRECT it tells the target connection to flush its cache. That
// cache outlives this connection, and its client may not know that the keys are no longer tracked.
func (c *conn) closeTracking() {
	if t := c.tracker; c.endTracking() && t.redirect != 0 {
		c.server.redirect(t.redirect, nil)
	}
	c.closeInbox()
}

// beginCommand is called before each command, and ends the effect of an earlier CLIENT CACHING. As in Redis, that
// effect lasts through other CLIENT commands and through a transaction.
func (t *tracker) beginCommand(args [][]byte, inMulti bool) {
	t.caching = t.caching && (t.afterClient || inMulti)
	t.afterClient = len(args) > 0 && bytes.EqualFold(args[0], []byte("client"))
}

func (t *tracker) tracksReads() bool { return (!t.optIn || t.caching) && (!t.optOut || !t.caching) }

// track records the keys of a planned command for CLIENT TRACKING. It returns the Reply to use in place of the given
// Reply.
func (c *conn) track(cmd *command, requests []commands.KeyRequest, r commands.Reply) commands.Reply {
	t := c.tracker
	c.checkTrackingPolicy()
	switch {
	case cmd.HasFlag("write"):
		requests = slices.Clone(requests)
		return func(w *wire.Writer, responses []*kvpb.Response) {
			for i := range requests {
				t.recordWrite(&requests[i], responses[i])
			}
			r(w, responses)
		}
	case !t.tracksReads():
		return r
	}
	entries := make([]*tracking.Entry, len(requests))
	for i := range requests {
		if requests[i].Known == nil {
			entries[i] = t.WillRead(requests[i].Key)
		}
	}
	return func(w *wire.Writer, responses []*kvpb.Response) {
		for i, e := range entries {
			if got := responses[i].GetGet(); e != nil && got.GetFound() {
				e.Show(got.Version)
			}
		}
		r(w, responses)
	}
}

// recordWrite handles the response to a request of a command that writes.
func (t *tracker) recordWrite(req *commands.KeyRequest, response *kvpb.Response) {
	failure := response.GetError()
	switch result := write.ResultOf(response); {
	case !req.Write, req.Known != nil, failure != nil && failure.Kind == kvpb.Kind_KIND_REFUSED:
	case req.Request.GetBatchWrite() != nil: // an atomic batch, such as MSETNX
		if failure != nil || response.GetBatchWrite().GetApplied() {
			for _, w := range req.Request.GetBatchWrite().Writes {
				t.wrote(write.Of(w).Key, 0)
			}
		}
	// A write with IFNE is a Txn that writes if its comparison fails.
	case failure != nil, req.WholeTag && !response.GetTxn().GetSucceeded():
		t.wrote(req.Key, 0)
	case !result.Applied, result.Op == shardcmd.Delete && !result.Existed:
	case t.noLoop && (result.Op == shardcmd.SetBit || result.Op == shardcmd.SetRange || result.Op == shardcmd.Collection):
		// Ignore the version of these ops. If they change nothing, they return the version of the key's previous
		// write, which may be another client's.
	default:
		t.wrote(req.Key, result.Version)
	}
}

// wrote handles a write by the connection itself. NOLOOP can suppress the invalidation only if the write's version is
// known. Otherwise the change cannot be told from that of another client.
func (t *tracker) wrote(key []byte, version uint64) {
	switch {
	case !t.noLoop:
		t.Wrote(key, version)
	case version != 0:
		t.Ignore(key, version)
	}
}

// scriptTracking collects the keys that a run of a script uses, for CLIENT TRACKING. Scripts share their reads and
// may use undeclared keys, so a key may have been read before the script asks for it. All keys are therefore tracked
// as if they had been read before the job was submitted.
type scriptTracking struct {
	table       *table
	tracker     *tracker
	since       tracking.Moment // a moment before the job was submitted, and so before all its reads
	tracksReads bool

	read, written map[string]bool
}

// newScriptTracking returns the eval.Tracker for one call of a script. The connection must have a tracker.
func (c *conn) newScriptTracking() *scriptTracking {
	c.checkTrackingPolicy()
	return &scriptTracking{table: &c.server.table, tracker: c.tracker, since: c.tracker.Now(), tracksReads: c.tracker.tracksReads()}
}

func (s *scriptTracking) BeginRun() { s.read, s.written = map[string]bool{}, map[string]bool{} }

// Record notes the keys of a command, and charges their memory to the job.
func (s *scriptTracking) Record(j *eval.Job, db *commands.Database, in eval.Invocation) error {
	cmd := s.table.rows[in.Command.Index]
	keys := s.read
	if cmd.HasFlag("write") {
		keys = s.written
	} else if !s.tracksReads {
		return nil
	}
	for _, key := range cmd.keysOf(in.Args) {
		invalid, key := db.Invalid(key), db.Key(key)
		if invalid || keys[string(key)] {
			continue
		}
		if err := j.Hold(len(key) + entryOverhead); err != nil {
			return err
		}
		keys[string(key)] = true
	}
	return nil
}

// Commit passes the keys that the script has read and written to the connection's tracker. It runs before the
// script's reply is written.
func (s *scriptTracking) Commit() {
	for key := range s.read {
		s.tracker.HasRead([]byte(key), s.since)
	}
	for key := range s.written {
		s.tracker.wrote([]byte(key), 0)
	}
}

func (c *conn) readableKeys() (policy <-chan struct{}, readable guard.Spans) {
	policy = c.server.config.Guard.Changed()
	readable, err := c.caller.ReadableSpans()
	if err != nil {
		// Return no channel, so that the rights are checked again next time. The error may go away without a new
		// policy.
		return nil, nil
	}
	return policy, readable
}

func (c *conn) checkTrackingPolicy() {
	if c.tracker.policy != c.server.config.Guard.Changed() {
		c.checkTrackingRights()
	}
}

// checkTrackingRights flushes the client's cache if the user may read fewer keys than before. The client would get no
// more invalidations for the keys that it may no longer read.
func (c *conn) checkTrackingRights() {
	t := c.tracker
	if t == nil {
		return
	}
	before := t.readable
	t.policy, t.readable = c.readableKeys()
	if !t.readable.Covers(before) {
		t.Flush()
	}
}

// writeInvalidations sends the pending invalidations. The batch must be empty.
func (c *conn) writeInvalidations() {
	t := c.tracker
	c.checkTrackingPolicy()
	for due := t.Due(); due > 0 && c.err == nil; {
		stale, all, looked := t.Take()
		if all {
			c.sendInvalidation(nil)
			return
		}
		due -= looked
		if !c.mayReadAll(stale) {
			c.checkTrackingRights()
			stale = slices.DeleteFunc(stale, func(key string) bool { return !t.readable.Contains([]byte(key)) || !c.namespace.owns([]byte(key)) })
		}
		perMessage := 1
		if t.broadcast {
			perMessage = max(1, len(stale))
		}
		for keys := range slices.Chunk(stale, perMessage) {
			c.sendInvalidation(keys)
		}
	}
}

func (c *conn) mayReadAll(keys []string) bool {
	return !slices.ContainsFunc(keys, func(key string) bool { return !c.mayHearOf([]byte(key)) })
}

func (c *conn) mayHearOf(key []byte) bool { return c.namespace.owns(key) && c.caller.MayRead(key) }

// sendInvalidation tells the client that some keys have changed. The keys include their database's prefix. A nil
// slice invalidates all keys.
func (c *conn) sendInvalidation(keys []string) {
	t := c.tracker
	if t.redirect == 0 {
		c.writeInvalidation(keys, false)
		return
	}
	c.flush() // the replies must be sent before the invalidation goes to the other connection
	if c.server.redirect(t.redirect, keys) {
		return
	}
	t.redirectBroken = true
	c.recordTracking()
	if c.writer.Proto == 3 {
		mode := c.setReplyMode(repliesOn)
		defer c.setReplyMode(mode)
		c.writer.Push(2, "tracking-redir-broken")
		c.writer.Int(t.redirect)
	}
}

// writeInvalidation writes one invalidation message. In RESP2, only a redirected invalidation can be sent, and only
// to a connection with subscriptions.
func (c *conn) writeInvalidation(keys []string, redirected bool) {
	mode := c.setReplyMode(repliesOn)
	defer c.setReplyMode(mode)
	switch w := &c.writer; {
	case w.Proto == 3:
		w.Push(2, "invalidate")
	case redirected && c.subscribed():
		w.Push(3, "message")
		w.Text("__redis__:invalidate")
	default:
		return
	}
	if keys == nil {
		c.writer.Null()
		return
	}
	c.writer.Array(len(keys))
	for _, key := range keys {
		c.writer.Bulk(c.namespace.nameOf([]byte(key)))
	}
}
