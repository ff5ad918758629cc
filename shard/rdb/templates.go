package rdb

import (
	"bytes"
	"iter"
	"slices"
)

// A template is a list of field names that hashes share, from Redis 8.10 on. A file defines each template once, before
// the keys. Such a hash then holds only the ID of its template, and one value for each name. A payload of
// DUMP has the names themselves before the values.

// templates holds the field names of a file's templates by their IDs.
type templates struct {
	names map[uint64][][]byte
	bytes uint64
}

// defineTemplate reads a record with an ID, a count and the names.
func (d *decoder) defineTemplate() {
	t, id := &d.templates, d.length()
	var names [][]byte
	for range d.counted {
		name := bytes.Clone(d.string()) // the original would keep its window of the file in memory
		t.bytes += wordBytes + uint64(len(name))
		if t.bytes > maxTemplateBytes {
			d.fail(undecodable("has over %d MiB of hash templates", maxTemplateBytes>>20))
		}
		names = append(names, name)
	}
	if !d.require(len(names) > 0 && t.names[id] == nil) {
		return
	}
	if t.names == nil {
		t.names = map[uint64][][]byte{}
	}
	t.names[id] = names
}

// hashOfTemplate reads a hash of a file: the ID of its template, and the values.
func (d *decoder) hashOfTemplate() { d.values(d.definedNames(d.length())) }

// packedHashOfTemplate reads the same from a listpack.
func (d *decoder) packedHashOfTemplate() {
	if p := d.listpack(); !d.skipping {
		d.packedValues(d.definedNames(uint64(p.number())), p)
	}
}

// hashWithTemplate reads a hash of a payload: the names, and the values.
func (d *decoder) hashWithTemplate() { d.values(d.inlineNames()) }

// packedHashWithTemplate reads the names, and a listpack of the values.
func (d *decoder) packedHashWithTemplate() {
	names := d.inlineNames()
	if p := d.listpack(); !d.skipping {
		p.number() // This ID has a meaning only in the server that wrote it.
		d.packedValues(names, p)
	}
}

func (d *decoder) definedNames(id uint64) iter.Seq[[]byte] {
	names := d.templates.names[id]
	d.require(names != nil)
	return slices.Values(names)
}

// inlineNames moves the decoder past a list of names. The result decodes them one at a time, so they need no memory of
// their own.
func (d *decoder) inlineNames() iter.Seq[[]byte] {
	const inListpack, asStrings = 0, 1
	form := d.length()
	if form == inListpack {
		// The names are read even if the value is skipped, because only they tell how many values follow.
		skipping := d.skipping
		d.skipping = false
		p := d.listpack()
		d.skipping = skipping
		return readEach(p.untilEnd, p.next)
	}
	d.require(form == asStrings)
	names := d.reader
	for range d.counted {
		d.skipString()
	}
	return readEach(names.counted, names.string)
}

// readEach yields one string for each round of a loop such as [reader.counted].
func readEach(rounds func(func() bool), read func() []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		rounds(func() bool { return yield(read()) })
	}
}

func (d *decoder) values(names iter.Seq[[]byte]) {
	for name := range names {
		d.out.add(name, d.string())
	}
}

func (d *decoder) packedValues(names iter.Seq[[]byte], p *packed) {
	for name := range names {
		d.out.add(name, p.next())
	}
	d.require(!p.more() && p.left <= 0)
}
