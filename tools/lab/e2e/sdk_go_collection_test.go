package e2e

import (
	"context"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/router/client"
)

// describeValue returns the text of a string, or the type of a collection in angle brackets.
func describeValue(r client.Record) string {
	if r.Type != client.TypeString {
		return fmt.Sprintf("<%v>", r.Type)
	}
	return string(r.Value)
}

// load stores the elements of a step, and then count numbers, or the pages of size bytes. Only the Go client can.
func (d *goDriver) load(ctx context.Context, s sdkStep) error {
	var elements []client.Element
	for _, words := range s.Elements {
		var element client.Element
		for _, word := range words {
			element = append(element, []byte(word))
		}
		elements = append(elements, element)
	}
	for i := range s.Count {
		elements = append(elements, client.Element{fmt.Append(nil, i)})
	}
	for at := 0; at < s.Size; at += 1024 { // the pages of a long string
		elements = append(elements, client.Element{fmt.Append(nil, at), fmt.Append(nil, "page ", at)})
	}
	piece := client.Piece{Type: client.Type(slices.Index([]string{"", "hash", "set", "zset", "list", "stream", "bitmap"}, s.Type))}
	for some := range slices.Chunk(elements, 2048) {
		piece.Elements, piece.Last = some, int(piece.Offset)+len(some) == len(elements)
		if _, err := d.kv.Load(ctx, []byte(s.Key), piece); err != nil {
			return err
		}
		piece.Offset += uint64(len(some))
	}
	return nil
}

func (d *goDriver) getCollection(ctx context.Context, s sdkStep) (sdkResult, error) {
	whole, found, err := d.kv.GetCollection(ctx, []byte(s.Key))
	if !found {
		return sdkResult{"found": false}, err
	}
	content, err := contentOf(whole, s.Type)
	return sdkResult{"size": len(whole.Elements), "content": content}, err
}

func contentOf(p client.Piece, typeName string) (any, error) {
	var pairs [][2]any
	switch typeName {
	case "hash":
		return p.Hash()
	case "list":
		return p.List()
	case "set":
		members, err := p.Set()
		slices.Sort(members)
		return members, err
	case "zset":
		members, err := p.SortedSet()
		for _, m := range members {
			pairs = append(pairs, [2]any{m.Member, max(-9, min(m.Score, 9))})
		}
		return pairs, err
	}
	entries, err := p.Stream()
	for _, entry := range entries {
		pairs = append(pairs, [2]any{entry.ID, entry.Fields})
	}
	return pairs, err
}
