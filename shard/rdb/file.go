package rdb

import (
	"bytes"
	"errors"
	"io"
	"iter"
	"math"

	"github.com/miruvor/miruvor/shard/collection"
)

// File reads an RDB file: a signature, records, and a checksum. A record starts with an opcode, or with the format of a
// key's value. It does not state its size, so a record of an unknown kind makes the rest of the file unreadable.
//
// Servers give each new layout a new number, so a file of a newer version is read for as long as its records are known.
//
// File holds one string at a time, the hash templates, and the consumers and pending entries of one consumer group. The
// checksum comes last, so nothing that was read can be trusted until [File.Entries] has ended without an error.
//
// The text of an error about the file continues a sentence that starts with the file's name.
type File struct {
	// RedisRelease and ValkeyRelease name the server that wrote the file, if it says so.
	RedisRelease, ValkeyRelease string
	// Verified is set at the end if the file has a checksum.
	Verified bool
	// NewerVersion is the file's signature, such as REDIS0016, if that is newer than this package.
	NewerVersion string
	// HasKeyMetadata says that data which modules have attached to ordinary keys was skipped.
	HasKeyMetadata bool

	d decoder
	// version is below valkey9 for every file of Redis, and for none of Valkey.
	version  uint16
	database int
	// unread is set while the decoder stands before a key's value.
	unread bool
	// sum is the checksum of the bytes before the offset "summed".
	sum    uint64
	summed int64
}

// EntryKind says what an [Entry] is.
type EntryKind int

const (
	// Key is a string or a collection, whose value [File.ReadValue] reads.
	Key EntryKind = iota
	// ModuleKey is a key of a module's type.
	ModuleKey
	// ModuleData is what a module stores outside keys, such as the definition of an index.
	ModuleData
	// Library is a library of functions.
	Library
)

// Entry is a record with users' data.
type Entry struct {
	Kind EntryKind
	// Name is that of a key or a library, and Module that of a module's type.
	Name, Module string
	Source       []byte // of a library
	Database     int
	Type         collection.Type
	// ExpiryMs counts from 1970, and is zero for never.
	ExpiryMs int64
}

// These are the opcodes of records.
const (
	opMemoryAge     = 107 // in Redis Enterprise
	opSlotNumber    = 121 // in Redis Enterprise
	opTemplate      = 242 // in Redis
	opKeyMetadata   = 243 // in Redis
	opSlotImport    = 243 // in Valkey
	opSlotSizes     = 244
	opLibrary       = 245
	opModuleData    = 247
	opIdleTime      = 248
	opFrequency     = 249
	opField         = 250
	opDatabaseSizes = 251
	opExpiryMs      = 252
	opExpirySeconds = 253
	opDatabase      = 254
	opEnd           = 255
)

// NewFile returns a File that has read nothing yet.
func NewFile(from io.ReaderAt, size int64) *File {
	state := &decoding{charge: func(int) error { return nil }}
	return &File{d: decoder{reader: reader{decoding: state, file: io.NewSectionReader(from, 0, size)}}}
}

// Entries reads the file, once. An error ends the iteration.
func (f *File) Entries() iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		f.readSignature()
		for {
			e, found := f.next()
			if !f.d.ok() {
				yield(Entry{}, f.explain())
				return
			}
			if !found || !yield(e, nil) {
				return
			}
			if f.unread {
				f.skipValue()
			}
			if f.d.offset()-f.summed >= windowBytes {
				f.extendSum()
			}
		}
	}
}

func (f *File) explain() error {
	if err := f.d.err; !errors.Is(err, errMalformed) && !errors.Is(err, ErrTooLarge) {
		return err
	}
	if f.NewerVersion != "" {
		return undecodable("is damaged before byte %d, or its newer version (%s) has changed a record", f.d.offset(), f.NewerVersion)
	}
	return undecodable("is damaged before byte %d: copy it again", f.d.offset())
}

// next reads the records up to the next entry, or to the end of the file.
func (f *File) next() (e Entry, found bool) {
	for d := &f.d; d.ok(); {
		switch op := d.byte(); op {
		case opField:
			f.noteField(string(d.string()), d.string())
		case opDatabase:
			number := d.length()
			d.require(number <= math.MaxInt32)
			f.database = int(number)
		case opExpiryMs:
			e.ExpiryMs = max(1, d.timeMs())
		case opExpirySeconds:
			e.ExpiryMs = max(1, 1000*d.signed(4))
		case opFrequency:
			d.byte()
		case opIdleTime:
			d.skipLengths(1)
		case opDatabaseSizes:
			d.skipLengths(2)
		case opSlotSizes:
			d.skipLengths(3)
		case opModuleData:
			return Entry{Kind: ModuleData, Module: d.skipModuleValue()}, true
		case opLibrary:
			source := d.string()
			return Entry{Kind: Library, Name: LibraryName(source), Source: source}, true
		case opEnd:
			f.readFooter()
			return Entry{}, false
		default:
			if f.version >= valkey9 || !f.readRecordOfRedis(op) {
				return f.readKey(format(op), e.ExpiryMs), true
			}
		}
	}
	return Entry{}, false
}

// readRecordOfRedis reads a record whose opcode Valkey lacks, or uses otherwise. It reports whether it knows the opcode.
func (f *File) readRecordOfRedis(op uint64) bool {
	const classBytes = 4
	switch d := &f.d; op {
	case opMemoryAge, opSlotNumber:
		d.skipLengths(1)
	case opTemplate:
		d.defineTemplate()
	case opKeyMetadata:
		for range d.counted {
			d.skip(classBytes)
			d.skipModuleItems()
			f.HasKeyMetadata = true
		}
	default:
		return false
	}
	return true
}

func (f *File) noteField(name string, value []byte) {
	switch name {
	case "redis-ver":
		f.RedisRelease = string(value)
	case "valkey-ver":
		f.ValkeyRelease = string(value)
	case "aof-base", "aof-preamble":
		// The writes that follow this snapshot would be missed.
		if !bytes.Equal(value, []byte("0")) {
			f.d.fail(errAppendOnly)
		}
	}
}

func (f *File) readKey(of format, expiryMs int64) Entry {
	d, e := &f.d, Entry{Database: f.database, ExpiryMs: expiryMs, Type: collection.String}
	d.format = of
	switch layout, known := layouts[of]; {
	case of == plainString:
		e.Name, f.unread = string(d.string()), true
		if d.startsBitmap() {
			e.Type = collection.Bitmap
		}
	case known && !of.isAmbiguous(f.version):
		e.Type, e.Name, f.unread = layout.typ, string(d.string()), true
	case of == moduleValue:
		e.Kind, e.Name, e.Module = ModuleKey, string(d.string()), d.skipModuleValue()
	case of == sparseArray && !of.isAmbiguous(f.version):
		d.fail(undecodable("has the array %.80q, which cannot be skipped", d.string()))
	case of == opSlotImport:
		d.fail(errors.New("was saved while slots moved to its node, and has only some of their keys: save it again after the move"))
	default:
		d.fail(undecodable("has a record of the unknown type %d at byte %d, so it is damaged or of a newer server", of, d.offset()-1))
	}
	return e
}

// ReadValue passes the elements of the current [Key] to the callback. A string is one element of one word. After an
// error of the callback, and after ErrTooLarge for a string of over MaxFileString, the following entries can still be
// read.
func (f *File) ReadValue(each func(collection.Element) error) error {
	start := f.d.reader
	out := &elementPasser{decoding: f.d.decoding, each: each}
	f.decodeValue(out)
	err := f.d.err
	if out.refused || errors.Is(err, ErrTooLarge) {
		f.d.reader, f.d.err, f.unread = start, nil, true
		return err
	}
	return f.explain()
}

func (f *File) skipValue() {
	f.d.skipping = true
	f.decodeValue(&elementPasser{decoding: f.d.decoding, each: func(collection.Element) error { return nil }})
	f.d.skipping = false
}

func (f *File) decodeValue(out elementSink) {
	f.d.out, f.unread = out, false
	switch d := &f.d; {
	case d.format != plainString:
		layouts[d.format].read(d)
	case !d.skipping && d.startsBitmap():
		d.bitmap()
	default:
		out.add(d.string())
	}
}

// elementPasser is the [elementSink] that keeps nothing.
type elementPasser struct {
	*decoding
	each    func(collection.Element) error
	refused bool
}

func (p *elementPasser) add(words ...[]byte) {
	if p.ok() {
		p.err = p.each(words)
		p.refused = p.err != nil
	}
}

func (*elementPasser) reserveWords(int) {}

// skipModuleValue returns the name of the value's type. The value begins with an ID that holds the name as nine
// letters of six bits.
func (r *reader) skipModuleValue() string {
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	id, name := r.length(), make([]byte, 9)
	for i := range name {
		name[i] = letters[id<<(6*i)>>58]
	}
	r.skipModuleItems()
	return string(name)
}

// skipModuleItems skips the series of tagged numbers and strings that a module has written.
func (r *reader) skipModuleItems() {
	const end, signed, unsigned, float, double, text = 0, 1, 2, 3, 4, 5
	for tag := r.length(); tag != end; tag = r.length() {
		switch tag {
		case signed, unsigned:
			r.length()
		case float:
			r.skip(4)
		case double:
			r.skip(8)
		case text:
			r.skipString()
		default:
			r.fail(errMalformed)
		}
	}
}
