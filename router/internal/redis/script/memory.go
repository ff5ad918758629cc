package script

import (
	"reflect"
	"strings"
	"unsafe"

	"github.com/dustin/go-humanize"
	lua "github.com/yuin/gopher-lua"

	"github.com/miruvor/miruvor/internal/redislimit"
)

// These constants are the sizes of gopher-lua's values on the Go heap, rounded up.
const (
	slotBytes     = 16
	boxBytes      = 16 // the heap allocation for a Lua number, or for a string without its bytes
	tableBytes    = 160
	hashBytes     = 640 // the Go maps that a table needs once it has a key outside its array part
	hashKeyBytes  = 160
	functionBytes = 64
	// gopher-lua allocates numbers in blocks of this size. One number on the stack or in an upvalue can keep its
	// whole block alive.
	blockBytes     = 256
	upvalueBytes   = 64 + blockBytes
	stackSlotBytes = slotBytes + blockBytes
	threadBytes    = 96 * maxCallDepth
)

// memory tracks how many bytes a running script holds. The field "used" grows with each allocation, and includes
// garbage, because Go does not report what it frees. When "used" exceeds measureAt, it is recomputed from the Lua
// values that are still reachable.
type memory struct {
	used, measureAt int64
	// scratch counts the temporary bytes of the Go library functions that the script is currently calling. No Lua
	// value refers to these bytes yet, so they need their own counter.
	scratch int64
	small   bool // the script has reserved smallRunBytes from the memory budget that all scripts share
	large   bool // Engine.largeRuns has allowed the script to hold more than smallRunBytes
	// raised is what the script has reserved beyond Config.MaxBytes.
	raised int
}

// charge accounts for n bytes that the caller is about to allocate.
func (s *state) charge(n int) {
	s.scratch += int64(n)
	s.account(n)
}

// account adds n bytes to the script's memory usage, and enforces the limits. The bytes must be reachable from a Lua
// value, or be included in s.scratch. Otherwise the next measurement of the script's memory would miss them.
func (s *state) account(n int) {
	s.steps += n / bytesPerStep
	s.poll()
	s.used += int64(n)
	if s.used <= s.measureAt {
		return
	}
	limit := s.engine.cfg.MaxBytes
	if !s.small && !s.large && s.engine.memory.TryAcquire(smallRunBytes) {
		s.small, s.measureAt = true, min(limit, smallRunBytes)
		if s.used <= s.measureAt {
			return
		}
	}
	s.used = s.scratch + s.reachableBytes()
	if s.used > limit {
		limit = s.raiseLimit()
	}
	allowed := int64(freeRunBytes)
	if s.small {
		allowed = smallRunBytes
	}
	if s.used > allowed && !s.large {
		s.becomeLarge()
	}
	if !s.large {
		limit = min(limit, allowed)
	}
	// Measure again only after the script has allocated at least a quarter of its limit. Otherwise a script that is
	// near the limit would be measured at every allocation.
	s.measureAt = max(limit, s.used+limit/4)
}

// raiseLimit returns a higher limit for a script that exceeds Config.MaxBytes, or aborts the script.
func (s *state) raiseLimit() int64 {
	if s.req.Large == nil || !s.req.Large() {
		s.abort(s.engine.errMemory)
	}
	limit := raisedMemoryFactor * s.engine.cfg.MaxBytes
	if s.used > limit {
		s.abort(Exceeded(redislimit.Memory, "ERR Script exceeded the memory limit of %s and had no effect: split the work into smaller scripts, "+
			"or give the router 2 GiB of --memory", humanize.IBytes(uint64(limit))))
	}
	more := int(limit-s.engine.cfg.MaxBytes) - s.raised
	if !s.engine.memory.TryAcquire(more) {
		s.abort(Error("TRYAGAIN this router's memory for scripts is in use, and the script had no effect: try again"))
	}
	s.raised += more
	return limit
}

func (s *state) grow(buf []byte, n int) []byte {
	if len(buf)+n <= cap(buf) {
		s.poll()
		return buf
	}
	size := len(buf) + max(n, len(buf)/2, 64)
	s.charge(size - cap(buf))
	return append(make([]byte, 0, size), buf...)
}

func (s *state) write(buf []byte, text string) []byte { return append(s.grow(buf, len(text)), text...) }

func (s *state) newString(b []byte) lua.LValue {
	s.charge(boxBytes + len(b))
	return lua.LString(b)
}

// substring copies a part of a string, and counts the copy towards the script's memory limit. Without the copy, the
// part would keep the whole string alive while only the part is counted.
func (s *state) substring(part string) lua.LValue {
	s.charge(boxBytes + len(part))
	return lua.LString(strings.Clone(part))
}

func (s *state) reachableBytes() int64 {
	m := marker{seen: map[any]bool{}}
	m.mark(s.globals)
	for _, thread := range s.threads {
		m.bytes += threadBytes + len(*stackOf(thread))*stackSlotBytes
		for _, v := range *stackOf(thread) {
			m.mark(v)
		}
	}
	for len(m.queue) > 0 {
		s.poll()
		last := len(m.queue) - 1
		v := m.queue[last]
		m.queue = m.queue[:last]
		switch v := v.(type) {
		case *lua.LTable:
			m.scanTable(v)
		case *lua.LFunction:
			m.scanFunction(v)
		}
	}
	return int64(m.bytes)
}

// marker adds up the sizes of Lua values. It visits each value once, like the mark phase of a garbage collector.
type marker struct {
	bytes int
	seen  map[any]bool
	queue []lua.LValue
}

func (m *marker) first(pointer any) bool {
	before := len(m.seen)
	m.seen[pointer] = true
	return len(m.seen) > before
}

func (m *marker) mark(v lua.LValue) {
	switch v := v.(type) {
	case lua.LNumber:
		m.bytes += boxBytes
	case lua.LString:
		m.bytes += boxBytes
		// Count a long string only once. Count a short string at each reference, because remembering it in m.seen
		// would take more memory than the string itself.
		if len(v) < 64 || m.first(unsafe.StringData(string(v))) {
			m.bytes += len(v)
		}
	case *lua.LTable, *lua.LFunction:
		if m.first(v) {
			m.queue = append(m.queue, v)
		}
	}
}

func (m *marker) scanTable(t *lua.LTable) {
	if t.Metatable == readOnly {
		return
	}
	keys := keysOf(t)
	m.bytes += tableBytes + cap(arrayOf(t))*slotBytes + min(len(keys), 1)*hashBytes + len(keys)*hashKeyBytes
	m.mark(t.Metatable)
	for _, k := range keys {
		m.mark(k)
	}
	t.ForEach(func(k, v lua.LValue) {
		if text, ok := k.(lua.LString); ok {
			// gopher-lua stores each string key twice: in a list, which was counted above, and in a map. The two
			// copies may be separate allocations, so count the map's copy too.
			m.mark(text)
		}
		m.mark(v)
	})
}

func (m *marker) scanFunction(f *lua.LFunction) {
	m.bytes += functionBytes + len(f.Upvalues)*upvalueBytes
	for _, u := range f.Upvalues {
		m.mark(u.Value())
	}
	if !f.IsG {
		m.scanCode(f.Proto)
	}
}

func (m *marker) scanCode(p *lua.FunctionProto) {
	if !m.first(p) {
		return
	}
	m.bytes += 2048 + 12*len(p.Code) + 4*slotBytes*len(p.Constants)
	for _, k := range p.Constants {
		m.mark(k)
	}
	for _, inner := range p.FunctionPrototypes {
		m.scanCode(inner)
	}
}

// gopher-lua does not export these fields. They are only read here.
var (
	arrayField     = privateField[[]lua.LValue](reflect.TypeFor[lua.LTable](), "array")
	positionsField = privateField[map[lua.LValue]int](reflect.TypeFor[lua.LTable](), "k2i")
	keysField      = privateField[[]lua.LValue](reflect.TypeFor[lua.LTable](), "keys")

	registryField, _ = reflect.TypeFor[lua.LState]().FieldByName("reg")
	stackField       = privateField[[]lua.LValue](registryField.Type.Elem(), "array")
)

func privateField[T any](owner reflect.Type, name string) func(unsafe.Pointer) *T {
	field, _ := owner.FieldByName(name)
	if field.Type != reflect.TypeFor[T]() {
		panic("script: this version of gopher-lua has no field " + owner.Name() + "." + name)
	}
	return func(p unsafe.Pointer) *T { return (*T)(unsafe.Add(p, field.Offset)) }
}

func arrayOf(t *lua.LTable) []lua.LValue { return *arrayField(unsafe.Pointer(t)) }

// keysOf returns the keys outside a table's array part, including all keys that were ever deleted.
func keysOf(t *lua.LTable) []lua.LValue { return *keysField(unsafe.Pointer(t)) }

// positionsOf returns the index of each key in the slice that keysOf returns.
func positionsOf(t *lua.LTable) map[lua.LValue]int { return *positionsField(unsafe.Pointer(t)) }

func stackOf(thread *lua.LState) *[]lua.LValue {
	return stackField(reflect.ValueOf(thread).Elem().FieldByIndex(registryField.Index).UnsafePointer())
}
