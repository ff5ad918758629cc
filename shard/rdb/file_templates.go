package rdb

import "bytes"

// A template is a list of field names that hashes share, from Redis 8.10 on. A file defines each template once, before
// the keys. Such a hash then holds only the ID of its template, and one value for each name.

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

func (d *decoder) template(id uint64) [][]byte {
	names := d.templates.names[id]
	d.require(names != nil)
	return names
}

func (d *decoder) templateValues() {
	for _, name := range d.template(d.length()) {
		d.out.add(name, d.string())
	}
}

// packedTemplateValues reads a listpack whose first item is the ID.
func (d *decoder) packedTemplateValues() {
	p := d.listpack()
	if d.skipping {
		return
	}
	for _, name := range d.template(uint64(p.number())) {
		d.out.add(name, p.next())
	}
	d.require(!p.more() && p.left <= 0)
}
