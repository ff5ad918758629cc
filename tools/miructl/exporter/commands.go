package exporter

import (
	"bytes"
	"fmt"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
)

// builder turns the elements of one collection into the Redis commands that create the collection under a new key.
type builder struct {
	key  string
	send func(args ...any)

	counters client.Element // a stream's metadata as read from the cluster, such as entries-added
	// pendingGroup is the consumer group whose pending stream entries are being sent. It lets addGroups notice where
	// the next group begins.
	pendingGroup []byte
}

// passes returns one function for each pass that the caller must make over a collection. Each function turns chunks
// of elements into Redis commands. A stream needs two passes: the first for its consumer groups, and the second for
// its entries. The other types need one.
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
	case client.TypeBitmap:
		return []func(client.Piece){b.addPages}, nil
	default:
		return nil, fmt.Errorf("a key has the unknown type %v: use the miructl of the cluster's release", t)
	}
}

// addAll sends one command that adds all elements in p. Each element is a tuple, such as a member and its score. The
// positions select the parts of each tuple to send, in order. For example, ZADD uses 1, 0 to put the score first.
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

// addPages writes a bitmap. Its first element has only the length, and gives the string that length.
func (b *builder) addPages(p client.Piece) {
	for _, e := range p.Elements {
		page, _ := collection.Element(e).Patch()
		if len(page.Data) == 0 {
			page = collection.Patch{At: page.At - 1, Data: []byte{0}}
		}
		b.send("setrange", b.key, page.At, page.Data)
	}
}

// addGroups creates an empty stream with its consumer groups, their consumers and their pending IDs. The stream's
// entries are added later.
//
// XCLAIM makes an ID pending only if the stream has an entry with that ID, but the real entry may have been deleted.
// So addGroups adds a placeholder entry before each XCLAIM. It removes the placeholders after each group, which
// leaves the IDs pending.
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

// rewind empties the stream in the target Redis, and resets its last ID so that XADD accepts any ID again. It uses
// XTRIM, because after XDEL the last ID could not be set below the deleted IDs.
//
// rewind also copies the counter "entries-added" from the exported stream. Recent Redis versions cap each consumer
// group's "entries-read" at that counter, so a lower value would corrupt the groups' counts.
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
