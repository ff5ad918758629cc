package rdb

import "github.com/miruvor/miruvor/shard/collection"

const (
	// unknownRead is the value of a consumer group's entries-read counter if the group's position in the stream is
	// unknown.
	unknownRead = -1
	// neverActive is the active time of a consumer that has received no entry.
	neverActive = -1
)

// streamExtent holds the first ID and the length of a stream, and the last ID that was ever added to it.
type streamExtent struct {
	first, last collection.StreamID
	length      int64
}

func (s *streamExtent) count(id collection.StreamID) {
	if s.length == 0 {
		s.first = id
	}
	s.length++
}

// The old format plainStream does not store a consumer group's entries-read counter. Redis derives the counter from
// the group's last delivered ID. impliedRead returns the value that Redis would derive.
func (s *streamExtent) impliedRead(delivered collection.StreamID) int64 {
	switch {
	case s.length == 0, delivered.Compare(s.first) < 0:
		return 0
	case delivered == s.last:
		return s.length
	case delivered == s.first:
		return 1
	}
	return unknownRead
}

// streamNode is a listpack of stream entries. Each entry's ID is stored as its difference from the ID in "base".
type streamNode struct {
	base collection.StreamID
	*packed
}

// stream reads a stream. A payload has the stream's counters after its entries, but the decoded form must list the
// counters first. So the entries are decoded only after the counters have been read.
func (d *decoder) stream() {
	nodes := d.reader
	for range d.counted {
		d.skipString()
		d.skipString()
	}
	length, extent := int64(d.length()), streamExtent{last: d.id()}
	maxDeleted, added := collection.StreamID{}, length
	if d.format >= streamCounters {
		d.id() // skip the ID of the stream's first entry
		maxDeleted, added = d.id(), int64(d.length())
	}
	d.out.add([]byte(collection.StreamCounters), extent.last.Text(), decimal(added), maxDeleted.Text())
	if !d.skipping {
		for range nodes.counted {
			key := nodes.nested()
			d.require(len(key.rest) == streamIDBytes)
			d.entries(streamNode{key.fixedID(), nodes.listpack()}, &extent)
		}
		// Servers have saved streams whose length is too high, and load them. Such a key must not make a file unreadable.
		d.require((extent.length == length || (d.file != nil && extent.length < length)) && added >= length)
	}
	for range d.counted {
		d.group(&extent)
	}
	if d.format >= streamProducers {
		d.skipProducers()
	}
}

func (r *reader) id() collection.StreamID {
	return collection.StreamID{Ms: r.length(), Seq: r.length()}
}

func (r *reader) fixedID() collection.StreamID {
	return collection.StreamID{Ms: r.bigEndian(8), Seq: r.bigEndian(8)}
}

func (d *decoder) entries(node streamNode, extent *streamExtent) {
	live, deleted := node.number(), node.number()
	shared := make([][]byte, d.fieldCount(node))
	for i := range shared {
		shared[i] = node.next()
	}
	d.require(node.number() == 0)
	for range node.untilEnd {
		flags := node.number()
		id := collection.StreamID{Ms: node.base.Ms + uint64(node.number()), Seq: node.base.Seq + uint64(node.number())}
		words := [][]byte{[]byte(collection.StreamEntry), id.Text()}
		if flags&entrySameFields != 0 {
			for _, field := range shared {
				words = append(words, field, node.next())
			}
		} else {
			for range d.fieldCount(node) {
				words = append(words, node.next(), node.next())
			}
		}
		node.number() // skip the entry's item count, which Redis uses to walk backwards
		if flags&entryDeleted != 0 {
			deleted--
			continue
		}
		live--
		extent.count(id)
		d.out.add(words...)
	}
	d.require(live == 0 && deleted == 0)
}

// fieldCount reads the number of fields of a stream entry, and charges the memory for an entry of that size.
func (d *decoder) fieldCount(node streamNode) int {
	n := node.number()
	d.require(n >= 0 && n <= int64(len(node.rest)))
	if n > maxEntryFields {
		d.fail(ErrTooLarge)
	}
	d.out.reserveWords(2 * int(n))
	if !d.ok() {
		return 0
	}
	return int(n)
}

// deliveries holds a group's pending entries until the decoder has read which consumer owns each entry.
type deliveries map[collection.StreamID]delivery

type delivery struct{ timeMs, count int64 }

func (d *decoder) group(extent *streamExtent) {
	name, delivered := d.string(), d.id()
	read := extent.impliedRead(delivered)
	if d.format >= streamCounters {
		read = int64(d.length())
	}
	d.require(read >= unknownRead)
	d.out.add([]byte(collection.StreamGroup), name, delivered.Text(), decimal(read))

	unowned := deliveries{}
	for range d.counted {
		id := d.fixedID()
		_, repeated := unowned[id]
		d.require(!repeated)
		d.hold(recordBytes)
		unowned[id] = delivery{d.timeMs(), int64(d.length())}
	}
	consumers := map[string]bool{}
	for range d.counted {
		consumer, seen := d.string(), d.timeMs()
		if !d.skipping && d.require(!consumers[string(consumer)]) && d.hold(recordBytes+len(consumer)) {
			consumers[string(consumer)] = true
		}
		active := seen
		if d.format >= streamActivity {
			active = d.timeMs()
		}
		d.out.add([]byte(collection.StreamConsumer), name, consumer, decimal(seen), decimal(active))
		d.pendingEntries(name, consumer, unowned)
	}
	// Redis's XNACK command leaves pending entries without a consumer, but in Miruvor each pending entry needs one.
	// Assign those entries to a consumer with the empty name, which is what Redis's XPENDING shows for them.
	if d.format >= streamReleased {
		if len(unowned) > 0 && !consumers[""] {
			d.out.add([]byte(collection.StreamConsumer), name, nil, decimal(0), decimal(neverActive))
		}
		d.pendingEntries(name, nil, unowned)
	}
	d.require(len(unowned) == 0)
}

func (d *decoder) pendingEntries(group, consumer []byte, unowned deliveries) {
	for range d.counted {
		id := d.fixedID()
		pending, found := unowned[id]
		d.require(found)
		delete(unowned, id)
		d.out.add([]byte(collection.StreamPending), group, id.Text(), consumer, decimal(pending.timeMs), decimal(pending.count))
	}
}

// skipProducers skips the data of Redis's option XADD IDMP, which Miruvor does not support. Redis keeps this data for
// each producer (a client that adds entries), in order to detect duplicate XADDs.
func (d *decoder) skipProducers() {
	d.length() // skip the setting for how long Redis remembers an XADD to detect duplicates
	d.length() // skip the setting for how many XADDs Redis remembers to detect duplicates
	for range d.counted {
		d.string() // skip the name of the producer (a client that has added entries)
		for range d.counted {
			d.string() // skip the client-chosen ID by which Redis detects a duplicate of this entry
			d.id()
		}
	}
	d.length() // skip a statistic: how many entries were added with duplicate detection
	d.length() // skip a statistic: how many duplicate XADDs Redis has detected
}
