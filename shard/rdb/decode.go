package rdb

import (
	"math"

	"github.com/miruvor/miruvor/shard/collection"
)

// decoder reads a value, and passes its elements to "out".
type decoder struct {
	reader
	format    format
	out       elementSink
	templates templates
}

// elementSink takes decoded elements. [pieceWriter] documents its methods.
type elementSink interface {
	add(words ...[]byte)
	reserveWords(more int)
}

// Decode decodes a DUMP payload. The argument maxBytes is the approximate limit on the size of the decoded value. A
// decoded string may point into the payload. The error is a Refusal, ErrTooLarge, or an error that the Charge
// callback has returned.
func Decode(payload []byte, maxBytes uint64, charge Charge) (Value, error) {
	body, version, ok := cutFooter(payload)
	if !ok {
		return Value{}, errChecksum
	}
	state := &decoding{charge: charge, valueBytesLeft: maxBytes, expandedBytesLeft: expansionFactor * maxBytes}
	out := &pieceWriter{decoding: state}
	d := &decoder{reader: state.readerOf(body), out: out}
	d.format = format(d.byte())
	var v Value
	switch layout, known := layouts[d.format]; {
	case d.format == plainString && d.startsBitmap():
		out.open.Type = collection.Bitmap
		d.bitmap()
		v = Value{Type: collection.Bitmap, Pieces: out.finish()}
	case d.format == plainString:
		v = Value{Type: collection.String, String: d.string()}
		d.spend(&d.valueBytesLeft, uint64(len(v.String)))
	case known && !d.format.isAmbiguous(version):
		out.open.Type = layout.typ
		layout.read(d)
		v = Value{Type: layout.typ, Pieces: out.finish()}
		v.Pieces = d.inStoredOrder(v)
	default:
		d.fail(d.format.unsupported(version))
	}
	if !d.require(len(d.rest) == 0) {
		return Value{}, d.err
	}
	return v, nil
}

// layouts maps each RDB format of a collection to the collection's type and the function that reads it.
var layouts = map[format]struct {
	typ  collection.Type
	read func(*decoder)
}{
	plainList:            {collection.List, (*decoder).strings},
	listZiplist:          {collection.List, func(d *decoder) { d.items(d.ziplist()) }},
	listOfZiplists:       {collection.List, (*decoder).ziplistNodes},
	listOfListpacks:      {collection.List, (*decoder).listpackNodes},
	plainSet:             {collection.Set, (*decoder).strings},
	setIntset:            {collection.Set, func(d *decoder) { d.items(d.intset()) }},
	setListpack:          {collection.Set, func(d *decoder) { d.items(d.listpack()) }},
	zsetOfTexts:          {collection.SortedSet, (*decoder).scoredMembers},
	zsetOfDoubles:        {collection.SortedSet, (*decoder).scoredMembers},
	zsetZiplist:          {collection.SortedSet, func(d *decoder) { d.pairs(d.ziplist()) }},
	zsetListpack:         {collection.SortedSet, func(d *decoder) { d.pairs(d.listpack()) }},
	plainHash:            {collection.Hash, (*decoder).fields},
	hashZipmap:           {collection.Hash, func(d *decoder) { d.pairs(d.zipmap()) }},
	hashZiplist:          {collection.Hash, func(d *decoder) { d.pairs(d.ziplist()) }},
	hashListpack:         {collection.Hash, func(d *decoder) { d.pairs(d.listpack()) }},
	hashExpiry:           {collection.Hash, (*decoder).expiringFields},
	hashExpiryPacked:     {collection.Hash, (*decoder).packedExpiringFields},
	valkeyHashExpiry:     {collection.Hash, (*decoder).valkeyExpiringFields},
	hashTemplate:         {collection.Hash, (*decoder).hashWithTemplate},
	hashTemplatePacked:   {collection.Hash, (*decoder).packedHashWithTemplate},
	templateValues:       {collection.Hash, (*decoder).hashOfTemplate},
	templateValuesPacked: {collection.Hash, (*decoder).packedHashOfTemplate},
	plainStream:          {collection.Stream, (*decoder).stream},
	streamCounters:       {collection.Stream, (*decoder).stream},
	streamActivity:       {collection.Stream, (*decoder).stream},
	streamProducers:      {collection.Stream, (*decoder).stream},
	streamReleased:       {collection.Stream, (*decoder).stream},
}

func (d *decoder) strings() {
	for range d.counted {
		d.out.add(d.string())
	}
}

func (d *decoder) items(p *packed) {
	for range p.untilEnd {
		d.out.add(p.next())
	}
}

func (d *decoder) pairs(p *packed) {
	for range p.untilEnd {
		d.out.add(p.next(), p.next())
	}
}

func (d *decoder) ziplistNodes() {
	for range d.counted {
		d.items(d.ziplist())
	}
}

func (d *decoder) listpackNodes() {
	const plainNode, packedNode = 1, 2
	for range d.counted {
		switch d.length() {
		case plainNode:
			d.out.add(d.string())
		case packedNode:
			d.items(d.listpack())
		default:
			d.fail(errMalformed)
		}
	}
}

func (d *decoder) scoredMembers() {
	for range d.counted {
		d.out.add(d.string(), d.score())
	}
}

func (d *decoder) score() []byte {
	if d.format == zsetOfDoubles {
		score := math.Float64frombits(d.littleEndian(8))
		if !d.require(!math.IsNaN(score)) {
			return nil
		}
		return collection.AppendScore(nil, score)
	}
	switch n := d.byte(); n {
	case scoreInfinity:
		return []byte("inf")
	case scoreNegativeInfinity:
		return []byte("-inf")
	default:
		d.require(n != scoreNaN)
		return d.bytes(n)
	}
}

func (d *decoder) fields() {
	for range d.counted {
		d.out.add(d.string(), d.string())
	}
}

// expiringFields reads a hash whose fields have expiries. Each expiry is stored as its distance from the
// earliest one, plus 1. Zero means that the field does not expire.
func (d *decoder) expiringFields() {
	earliest := d.timeMs()
	for range d.counted {
		offset := int64(d.length())
		d.addField(d.string(), d.string(), offset != 0, earliest+offset-1)
	}
}

func (d *decoder) packedExpiringFields() {
	d.timeMs() // skip the earliest expiry of the fields
	p := d.listpack()
	for range p.untilEnd {
		field, value, atMs := p.next(), p.next(), p.number()
		d.addField(field, value, atMs != 0, atMs)
	}
}

func (d *decoder) valkeyExpiringFields() {
	for range d.counted {
		field, value, atMs := d.string(), d.string(), d.timeMs()
		d.addField(field, value, atMs != -1, atMs)
	}
}

// addField adds a field to the hash. Valkey allows expiries after the year 4199, but Miruvor cannot store them.
// addField lowers such an expiry to collection.MaxFieldExpiry.
func (d *decoder) addField(field, value []byte, expires bool, atMs int64) {
	if !expires {
		d.out.add(field, value)
		return
	}
	d.require(atMs > 0)
	d.out.add(field, value, decimal(min(atMs, collection.MaxFieldExpiry)))
}
