package eval

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/rdb"
)

var errTooManyLibraries = redislimit.Script.Errorf(
	"ERR a namespace has at most %d libraries, with %d bytes of source and %d bytes in compiled form: delete one",
	maxLibraries, command.MaxValue, maxCatalogBytes)

// Catalog is one version of a namespace's libraries, compiled. It is immutable, and the zero value is empty.
//
// The sources are the value of one key (X55), which an import or a restore may have written without checking them. So
// a catalog can hold a library that is not valid. It has no functions, and can be replaced or deleted.
type Catalog struct {
	libraries []*library
	// functions is keyed by the name in lower case.
	functions map[string]*Script
	bytes     int
}

// library is shared by the catalogs that have its source, so that a change of one library compiles no other.
type library struct {
	*script.Library
	source  []byte
	scripts []*Script
}

// damagedRecord is the error reply if the key of the libraries holds something else.
type damagedRecord struct{ error }

func (d damagedRecord) Unwrap() error { return d.error }

// loader compiles libraries on behalf of a user.
type loader struct {
	engine *script.Engine
	ctx    context.Context
	req    script.Request
}

func (l loader) load(source []byte) (*library, error) {
	compiled, err := l.engine.LoadLibrary(l.ctx, source, l.req)
	if err != nil {
		return nil, err
	}
	loaded := &library{Library: compiled, source: bytes.Clone(source)}
	for _, f := range compiled.Functions {
		loaded.scripts = append(loaded.scripts, &Script{Script: f})
	}
	return loaded, nil
}

// open returns the catalog in the record of a namespace's libraries. It reuses those of an earlier catalog.
func (l loader) open(key []byte, record *kvpb.Response, earlier *Catalog) (*Catalog, error) {
	c, got := &Catalog{}, record.GetGet()
	switch d := record.GetError(); {
	case d != nil && !d.WrongType:
		return nil, kvpb.Error(d)
	case d == nil && !got.GetFound():
		return c, nil
	}
	sources, err := rdb.DecodeLibraries(got.GetValue(), maxLibraries, command.MaxValue)
	if err != nil || collection.Type(got.GetType()).Visible() != collection.String {
		text := fmt.Sprintf("ERR the key %q is reserved for libraries, but holds something else: delete it with FUNCTION FLUSH", key)
		return nil, damagedRecord{script.Error(text)}
	}
	for _, source := range sources {
		next := earlier.withSource(source)
		if next == nil {
			if next, err = l.load(source); err != nil {
				return nil, err
			}
		}
		if problem := c.admits(next); problem != nil {
			next = &library{Library: &script.Library{Name: next.Name, Problem: problem}, source: next.source}
		}
		c.add(next)
	}
	return c, nil
}

func (c *Catalog) withSource(source []byte) *library {
	for _, l := range c.libraries {
		if l.Problem == nil && bytes.Equal(l.source, source) {
			return l
		}
	}
	return nil
}

func (c *Catalog) has(name string) bool {
	return slices.ContainsFunc(c.libraries, func(l *library) bool { return l.Name == name })
}

// admits returns the error reply if a library cannot join the catalog.
func (c *Catalog) admits(l *library) error {
	switch {
	case l.Problem != nil:
		return l.Problem
	case c.has(l.Name):
		return errors.New("ERR Library '" + l.Name + "' already exists")
	case len(c.libraries) == maxLibraries || c.bytes+len(l.source)+l.Size > maxCatalogBytes:
		return errTooManyLibraries
	}
	for _, s := range l.scripts {
		if c.functions[strings.ToLower(s.Function.Name)] != nil {
			return errors.New("ERR Function " + s.Function.Name + " already exists")
		}
	}
	return nil
}

// add may be called only while the catalog is being built.
func (c *Catalog) add(l *library) {
	if c.functions == nil {
		c.functions = map[string]*Script{}
	}
	c.libraries = append(c.libraries, l)
	c.bytes += len(l.source) + l.Size
	for _, s := range l.scripts {
		c.functions[strings.ToLower(s.Function.Name)] = s
	}
}

// without returns a new catalog that lacks the named libraries.
func (c *Catalog) without(names ...string) *Catalog {
	rest := &Catalog{}
	for _, l := range c.libraries {
		if !slices.Contains(names, l.Name) {
			rest.add(l)
		}
	}
	return rest
}

// describeChange names the libraries that the next catalog has gained or replaced, and those that it has lost.
func (c *Catalog) describeChange(next *Catalog) (text string) {
	var stored, removed []string
	for _, l := range next.libraries {
		if !slices.Contains(c.libraries, l) {
			stored = append(stored, l.Name)
		}
	}
	for _, l := range c.libraries {
		if !next.has(l.Name) {
			removed = append(removed, l.Name)
		}
	}
	if len(stored) > 0 {
		text += "; stored " + strings.Join(stored, ", ")
	}
	if len(removed) > 0 {
		text += "; removed " + strings.Join(removed, ", ")
	}
	return text
}

// find returns a function or the error reply.
func (c *Catalog) find(name []byte) (*Script, error) {
	if s := c.functions[wire.Lower(name)]; s != nil {
		return s, nil
	}
	for _, l := range c.libraries {
		if l.Problem != nil {
			return nil, fmt.Errorf("ERR Function not found, and the library '%s' does not load, so replace or delete it: %w", l.Name, l.Problem)
		}
	}
	return nil, errors.New("ERR Function not found")
}

// encode returns the value that stores the catalog, which is also the reply of FUNCTION DUMP.
func (c *Catalog) encode() []byte {
	sources := make([][]byte, len(c.libraries))
	for i, l := range c.libraries {
		sources[i] = l.source
	}
	return rdb.EncodeLibraries(sources)
}
