package collection

func streamInfo(c *call, _ *Op) error {
	s := stream{c}
	if !s.exists {
		return failed(errNoSuchKey)
	}
	s.reply.Begin(KindMap)
	s.replyCounters()
	s.field("groups").Count(s.groups().len())
	s.replyEdge("first-entry", 0)
	s.replyEdge("last-entry", s.length()-1)
	s.reply.End()
	return nil
}

// field writes the key of a map entry to the reply. The caller writes the entry's value to the returned Builder.
func (s stream) field(name string) *Builder {
	s.reply.Text(name)
	return &s.reply
}

func (s stream) groups() ranks { return s.under([]byte{groupTag}) }

// replyCounters writes a stream's counters for XINFO STREAM. The fields that describe Redis's radix tree are
// estimated from the stream's length, because no reply may depend on the shape of our B+tree (C5).
func (s stream) replyCounters() {
	nodes := (s.length() + blockEntries - 1) / blockEntries
	s.field("length").Count(s.length())
	s.field("radix-tree-keys").Count(nodes)
	s.field("radix-tree-nodes").Count(nodes + 1)
	s.field("last-generated-id").Bulk(s.lastID().Text())
	s.field("max-deleted-entry-id").Bulk(s.maxDeleted().Text())
	s.field("entries-added").Int(s.added())
	s.field("recorded-first-entry-id").Bulk(s.firstID().Text())
}

func (s stream) replyEdge(name string, rank uint64) {
	s.field(name)
	if s.length() == 0 {
		s.reply.Null()
		return
	}
	s.replyEntry(s.tree.At(rank))
}

func streamInfoFull(c *call, op *Op) error {
	s, count := stream{c}, op.Int(0)
	if !s.exists {
		return failed(errNoSuchKey)
	}
	s.reply.Begin(KindMap)
	s.replyCounters()
	s.field("entries")
	s.replyEntries(s.ascend(ranks{0, s.length()}.first(count)))
	s.field("groups").Begin(KindArray)
	for e := range s.ascend(s.groups()) {
		s.groupOf(e).replyFull(count)
	}
	s.reply.End()
	s.reply.End()
	return nil
}

func (g *group) replyFull(count int64) {
	g.reply.Begin(KindMap)
	g.field("name").Bulk(g.name)
	g.replyPosition()
	g.replyPending(g.prefix(pendingTag), count)
	g.field("consumers").Begin(KindArray)
	for e := range g.ascend(g.under(g.prefix(consumerTag))) {
		m := consumerOf(e)
		g.reply.Begin(KindMap)
		g.field("name").Bulk(m.name)
		g.field("seen-time").Int(m.seen)
		g.field("active-time").Int(m.active)
		g.replyPending(g.ownedPrefix(m.name), count)
		g.reply.End()
	}
	g.reply.End()
	g.reply.End()
}

func (g *group) replyPosition() {
	g.field("last-delivered-id").Bulk(g.delivered.Text())
	g.replyIfKnown("entries-read", g.read, g.read != unknownRead)
	lag, known := g.lag()
	g.replyIfKnown("lag", lag, known)
}

func (g *group) replyIfKnown(name string, n int64, known bool) {
	if !known {
		g.field(name).Null()
		return
	}
	g.field(name).Int(n)
}

// replyPending adds a list of pending entries to an XINFO reply. The key prefix selects either all pending entries of
// the group, or those of one consumer.
func (g *group) replyPending(prefix []byte, count int64) {
	all := g.under(prefix)
	g.field("pel-count").Count(all.len())
	g.field("pending").Begin(KindArray)
	for p := range g.pendingIn(all.first(count)) {
		g.reply.Begin(KindArray)
		g.reply.Bulk(p.id.Text())
		if prefix[0] == pendingTag {
			g.reply.Bulk(p.owner)
		}
		g.reply.Int(p.time)
		g.reply.Int(p.count)
		g.reply.End()
	}
	g.reply.End()
}

func streamInfoGroups(c *call, _ *Op) error {
	s := stream{c}
	if !s.exists {
		return failed(errNoSuchKey)
	}
	s.reply.Begin(KindArray)
	for e := range s.ascend(s.groups()) {
		g := s.groupOf(e)
		g.reply.Begin(KindMap)
		g.field("name").Bulk(g.name)
		g.field("consumers").Count(g.under(g.prefix(consumerTag)).len())
		g.field("pending").Count(g.under(g.prefix(pendingTag)).len())
		g.replyPosition()
		g.reply.End()
	}
	s.reply.End()
	return nil
}

func groupInfoConsumers(g *group, _ *Op) error {
	g.reply.Begin(KindArray)
	for e := range g.ascend(g.under(g.prefix(consumerTag))) {
		m, inactive := consumerOf(e), int64(neverActive)
		if m.active != neverActive {
			inactive = g.since(m.active)
		}
		g.reply.Begin(KindMap)
		g.field("name").Bulk(m.name)
		g.field("pending").Count(g.under(g.ownedPrefix(m.name)).len())
		g.field("idle").Int(g.since(m.seen))
		g.field("inactive").Int(inactive)
		g.reply.End()
	}
	g.reply.End()
	return nil
}
