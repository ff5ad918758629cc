package exporter

import (
	"bytes"
	"fmt"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
)

// builder turns the pieces of one collection into the Redis commands that create it under a new key.
type builder struct {
	key  string
	send func(args ...any)

	counters     client.Element // the dumped element with a stream's counters, such as entries-added
	pendingGroup []byte         // the consumer group of the last pending entry that was sent
}

// passes returns one function for each pass over the collection. The caller gives all pieces to the first
// function, then all pieces to the next.
func (b *builder) passes(t client.Type) ([]func(client.Piece), error) {
	switch t {
	case client.TypeHash:
		return []func(client.Piece){b.addFields}, nil
	case client.TypeSet:
		return []func(client.Piece){func(p client.Piece) { b.addAll("sadd", p, 0) }}, nil
	case client.TypeSortedSet:
		return []func(client.Piece){func(p client.Piece) { b.addAll("zadd", p, 1, 0) }}, nil
	case client.TypeList:
		return []func(client.Piece){func(p client.Piece) { b.addAll("rpush", p, 0) }}, nil
	case client.TypeStream:
		return []func(client.Piece){b.addGroups, b.addEntries}, nil
	default:
		return nil, fmt.Errorf("a key has the unknown type %v: use the miructl of the cluster's release", t)
	}
}

// addAll sends one command that adds all elements of a piece. Each element is a list of words, and the trailing
// arguments say which words are sent, and in which order.
func (b *builder) addAll(command string, p client.Piece, positions ...int) {
	if len(p.Elements) == 0 {
		return
	}
	args := []any{command, b.key}
	for _, e := range p.Elements {
		for _, i := range positions {
			args = append(args, e[i])
		}
	}
	b.send(args...)
}

func (b *builder) addFields(p client.Piece) {
	b.addAll("hset", p, 0, 1)
	for _, e := range p.Elements {
		if ms := collection.Element(e).FieldExpiry(); ms != 0 {
			b.send("hpexpireat", b.key, ms, "fields", 1, e[0])
		}
	}
}

// addGroups creates a stream that has its groups, consumers and pending entries, but no entries yet.
//
// An entry stays pending after it was deleted or trimmed, but XCLAIM accepts only an existing entry. So addGroups
// adds a placeholder entry for each pending ID, and runs XCLAIM on the placeholder. The method rewind removes the
// placeholders before the next group and at the end.
func (b *builder) addGroups(p client.Piece) {
	for _, e := range p.Elements {
		switch string(e[0]) {
		case collection.StreamCounters:
			b.counters = e
			b.send("xadd", b.key, "0-1", "", "")
			b.rewind()
		case collection.StreamGroup:
			group, delivered, read := e[1], e[2], e[3]
			b.send("xgroup", "create", b.key, group, delivered, "entriesread", read)
		case collection.StreamConsumer:
			group, consumer := e[1], e[2]
			b.send("xgroup", "createconsumer", b.key, group, consumer)
		case collection.StreamPending:
			group, id, consumer, deliveredMs, deliveries := e[1], e[2], e[3], e[4], e[5]
			if !bytes.Equal(group, b.pendingGroup) {
				b.pendingGroup = group
				b.rewind()
			}
			b.send("xadd", b.key, id, "", "")
			b.send("xclaim", b.key, group, consumer, 0, id, "time", deliveredMs, "retrycount", deliveries, "force", "justid")
		}
	}
	if p.Last {
		b.rewind()
	}
}

// rewind empties the stream, and resets the last ID so that the stream accepts any ID again. The entries are removed
// with XTRIM, because XDEL would raise the highest deleted ID and so prevent the reset. The counter entries-added is
// set too, because recent server releases limit a group's entries-read to that count.
func (b *builder) rewind() {
	added := b.counters[2]
	b.send("xtrim", b.key, "maxlen", 0)
	b.send("xsetid", b.key, "0-0", "entriesadded", added)
}

func (b *builder) addEntries(p client.Piece) {
	for _, e := range p.Elements {
		if string(e[0]) != collection.StreamEntry {
			continue
		}
		args := []any{"xadd", b.key}
		for _, word := range e[1:] {
			args = append(args, word)
		}
		b.send(args...)
	}
	if p.Last {
		last, added, maxDeleted := b.counters[1], b.counters[2], b.counters[3]
		b.send("xsetid", b.key, last, "entriesadded", added, "maxdeletedid", maxDeleted)
	}
}
