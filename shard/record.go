package shard

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// A replica's space holds replicated state only:
//
//	'd' + user key            a record, in raw key order
//	'x' + expiry + user key   when it expires, in order of time
//	's' + index               the outcomes of an entry's session writes
//	'm' + name                the machine's metadata
const (
	dataPrefix = 'd'
	metaPrefix = 'm'
)

var (
	stateKey = []byte{metaPrefix, 's'}
	confKey  = []byte{metaPrefix, 'c'}
)

// DataKey appends the engine's key of a user key to b.
func DataKey(b, key []byte) []byte { return append(append(b, dataPrefix), key...) }

// DataBounds are the engine's bounds of the user keys in [start, end); empty
// means open.
func DataBounds(start, end []byte) (lower, upper []byte) {
	upper = []byte{dataPrefix + 1}
	if len(end) > 0 {
		upper = DataKey(nil, end)
	}
	return DataKey(nil, start), upper
}

// UserKey is the part of an engine's key that the user wrote.
func UserKey(key []byte) []byte { return key[1:] }

// Record is the value of a key at one version.
type Record struct {
	Value   []byte
	Version uint64
	// Expiry in ms since 1970 of the shard's time, 0 for never.
	Expiry uint64
}

// The stored formats. A newer format is refused with an error that says so.
const (
	recordFormat = 1 // u8 format, u64 version, uvarint expiry, value
	// StateFormat is that of the applied state: u8 format, u32 generation, u64
	// index, term, sequence, time, epoch's term, epoch's leader, version base, u16
	// level. Format 2, which a shard at the first level writes, ends before the
	// version base, format 1 before the epoch.
	StateFormat = 3
	confFormat  = 1 // u8 format, uvarints: index, fence, count and names of departed; raftpb.ConfState
	stateBytes  = stateBytes2 + 8 + 2
	stateBytes2 = 1 + 4 + 6*8
	stateBytes1 = 1 + 4 + 4*8
)

var errNewerFormat = errors.New("written in a format of a later version; start that version again")

// AppendRecord encodes a record.
func AppendRecord(b []byte, r Record) []byte {
	b = append(b, recordFormat)
	b = binary.LittleEndian.AppendUint64(b, r.Version)
	b = binary.AppendUvarint(b, r.Expiry)
	return append(b, r.Value...)
}

// ParseRecord decodes a record; its value points into b.
func ParseRecord(b []byte) (Record, error) {
	if err := checkFormat(b, recordFormat); err != nil {
		return Record{}, fmt.Errorf("record: %w", err)
	}
	if len(b) < 10 {
		return Record{}, fmt.Errorf("record: %d bytes are too few", len(b))
	}
	expiry, n := binary.Uvarint(b[9:])
	if n <= 0 {
		return Record{}, errors.New("record: no expiry")
	}
	return Record{Version: binary.LittleEndian.Uint64(b[1:]), Expiry: expiry, Value: b[9+n:]}, nil
}

// State is the machine's metadata. It is written in the same batch as the effects of the
// entries up to Applied, so a crash cannot separate them (R3).
type State struct {
	Generation uint32
	Applied    raftlog.Position
	Sequence   uint64 // of the newest version
	Time       uint64 // the greatest envelope time applied, in ms
	Epoch      Epoch  // of this generation
	// Level decides what applying a command does; the binary never does (L3).
	Level level.Level
	// VersionBase is zero in a shard that was created at the first level.
	VersionBase uint64
}

func (s State) encode() []byte {
	b := make([]byte, 0, stateBytes)
	b = append(b, StateFormat)
	b = binary.LittleEndian.AppendUint32(b, s.Generation)
	for _, v := range []uint64{s.Applied.Index, s.Applied.Term, s.Sequence, s.Time, s.Epoch.Term, uint64(s.Epoch.Leader)} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	if s.Level <= level.First {
		b[0] = 2
		return b
	}
	b = binary.LittleEndian.AppendUint64(b, s.VersionBase)
	return binary.LittleEndian.AppendUint16(b, uint16(s.Level))
}

func parseState(b []byte) (State, error) {
	if err := checkFormat(b, StateFormat); err != nil {
		return State{}, fmt.Errorf("state: %w", err)
	}
	want := [...]int{1: stateBytes1, 2: stateBytes2, 3: stateBytes}[b[0]]
	if len(b) != want {
		return State{}, fmt.Errorf("state: %d bytes instead of %d", len(b), want)
	}
	field := func(i int) uint64 { return binary.LittleEndian.Uint64(b[5+8*i:]) }
	s := State{
		Generation: binary.LittleEndian.Uint32(b[1:]),
		Applied:    raftlog.Position{Index: field(0), Term: field(1)},
		Sequence:   field(2),
		Time:       field(3),
		Level:      level.First,
	}
	if b[0] > 1 {
		s.Epoch = Epoch{Term: field(4), Leader: ident.PeerID(field(5))}
	}
	if b[0] > 2 {
		s.VersionBase, s.Level = field(6), level.Level(binary.LittleEndian.Uint16(b[stateBytes-2:]))
		if s.Level <= level.First {
			return State{}, fmt.Errorf("state: level %d in format %d", s.Level, b[0])
		}
	}
	return s, level.Check("this store", level.Newest, s.Level)
}

func (c *Configuration) encode() ([]byte, error) {
	b := []byte{confFormat}
	for _, v := range []uint64{c.Index, c.Fence.Term, c.Fence.Number, uint64(len(c.Departed))} {
		b = binary.AppendUvarint(b, v)
	}
	for _, name := range c.Departed {
		b = binary.AppendUvarint(b, uint64(name))
	}
	conf, err := c.Marshal()
	return append(b, conf...), err
}

func parseConfiguration(b []byte) (Configuration, error) {
	var c Configuration
	if err := checkFormat(b, confFormat); err != nil {
		return c, fmt.Errorf("configuration: %w", err)
	}
	rest, ended := b[1:], false
	uvarint := func() uint64 {
		v, n := binary.Uvarint(rest)
		if n <= 0 {
			ended = true
			return 0
		}
		rest = rest[n:]
		return v
	}
	c.Index, c.Fence = uvarint(), Fence{Term: uvarint(), Number: uvarint()}
	for left := uvarint(); left > 0 && !ended; left-- {
		c.Departed = append(c.Departed, ident.PeerID(uvarint()))
	}
	if ended {
		return Configuration{}, errors.New("configuration: it ends early")
	}
	if err := c.Unmarshal(rest); err != nil {
		return Configuration{}, fmt.Errorf("configuration: %w", err)
	}
	return c, nil
}

// Found initializes a generation in a space with its first applied position and members.
// Existing data stays.
func Found(b engine.Batch, space engine.Space, s State, c Configuration) error {
	conf, err := c.encode()
	if err != nil {
		return fmt.Errorf("encode configuration: %w", err)
	}
	b.Put(space, stateKey, s.encode())
	b.Put(space, confKey, conf)
	return nil
}

// Load reads what Found and Apply wrote.
func Load(view engine.View) (State, Configuration, error) {
	state, ok, err := view.Get(stateKey)
	if err != nil || !ok {
		return State{}, Configuration{}, fmt.Errorf("read the applied state: found %v: %w", ok, err)
	}
	s, err := parseState(state)
	if err != nil {
		return State{}, Configuration{}, err
	}
	conf, ok, err := view.Get(confKey)
	if err != nil || !ok {
		return State{}, Configuration{}, fmt.Errorf("read the configuration: found %v: %w", ok, err)
	}
	c, err := parseConfiguration(conf)
	return s, c, err
}

// LoadAt is Load from an iterator over the whole space.
func LoadAt(it engine.Iterator) (State, Configuration, error) {
	value := func(key []byte) ([]byte, error) {
		if it.SeekGE(key) && bytes.Equal(it.Key(), key) {
			return it.Value(), nil
		}
		if err := it.Err(); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("record %q is missing", key)
	}
	state, err := value(stateKey)
	if err != nil {
		return State{}, Configuration{}, err
	}
	s, err := parseState(state)
	if err != nil {
		return State{}, Configuration{}, err
	}
	conf, err := value(confKey)
	if err != nil {
		return State{}, Configuration{}, err
	}
	c, err := parseConfiguration(conf)
	return s, c, err
}

func checkFormat(b []byte, known byte) error {
	switch {
	case len(b) == 0:
		return errors.New("it is empty")
	case b[0] > known:
		return fmt.Errorf("format %d: %w", b[0], errNewerFormat)
	case b[0] == 0:
		return errors.New("format 0")
	}
	return nil
}
